package config

// OldWords reports whether regent.compat selects the role names of Patroni 3.
func OldWords(compat string) bool { return compat == "3.0.4" }

// Spell returns a role's name under the given regent.compat.
func Spell(role, compat string) string {
	if role == "primary" && OldWords(compat) {
		return "master"
	}
	return role
}
