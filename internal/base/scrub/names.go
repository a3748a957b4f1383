package scrub

import (
	"regexp"
	"slices"
	"strings"
)

// The parts of names that decide whether they name a secret. All are in lower case.
var (
	// alwaysSecret may stand anywhere in a name, even across its words. The value is a secret whatever it looks like.
	alwaysSecret = []string{"password", "passwd", "passphrase", "passcode", "secret", "token"}
	// mostlySecret is the same for names whose value may be a file's path instead.
	mostlySecret = []string{"credential", "apikey", "accesskey", "encryptionkey", "privatekey", "authdata", "authorization"}
	// secretEndings may end any word of a name, and secretWords must be a whole word.
	secretEndings = []string{"key", "keys", "pass", "pwd"}
	secretWords   = []string{"sas", "pw", "creds", "psk", "pin", "jwt"}
	// harmlessWords only look like those.
	harmlessWords = []string{
		"askpass", "bypass", "compass", "pgpass", "sslkey", "pgsslkey", "getkey", "pubkey", "publickey", "monkey", "tokenizer",
	}
	// harmlessKeys are the words that make a following "key" something else.
	harmlessKeys = []string{"primary", "foreign", "unique", "sort", "partition", "public", "leader", "sync"}
	// aboutSecrets end the names of settings that say where a secret is, or how it is used.
	aboutSecrets = []string{
		"file", "files", "filename", "path", "dir", "directory", "ttl", "timeout", "type", "length", "size", "algorithm", "version", "warnings",
		"threshold", "reload", "passwordencryption", "name", "prefix", "format", "encoding", "transform", "mode", "jwtexp",
	}
)

// words splits a name at its punctuation, at its digits, and where a capital letter begins a word. It returns lower case.
func words(name string) []string {
	is := func(i int, from, to byte) bool { return i >= 0 && i < len(name) && name[i] >= from && name[i] <= to }
	var out []string
	start := 0
	for i := 0; i <= len(name); i++ {
		capital := is(i, 'A', 'Z')
		if is(i, 'a', 'z') || capital && !is(i-1, 'a', 'z') && !is(i+1, 'a', 'z') {
			continue
		}
		if start < i {
			out = append(out, strings.ToLower(name[start:i]))
		}
		start = i
		if !capital {
			start++
		}
	}
	return out
}

func contains(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

func endsWith(text string, endings []string) bool {
	return slices.ContainsFunc(endings, func(ending string) bool { return strings.HasSuffix(text, ending) })
}

// Names reports whether a setting, option or variable of that name holds a secret. The spelling doesn't matter:
// encryptionKey, --encryption-key, ENCRYPTION_KEY and encryption.key are the same. Regent has no other such definition.
func Names(setting string) bool {
	all := words(setting)
	whole := strings.Join(all, "")
	if len(all) == 0 || all[0] == "no" || whole == "keys" || endsWith(whole, aboutSecrets) && !strings.HasSuffix(whole, "profile") {
		return false
	}
	all = slices.DeleteFunc(all, func(w string) bool { return slices.Contains(harmlessWords, w) })
	if whole = strings.Join(all, ""); contains(whole, alwaysSecret) || contains(whole, mostlySecret) {
		return true
	}
	for i, w := range all {
		other := i > 0 && strings.HasPrefix(w, "key") && slices.Contains(harmlessKeys, all[i-1])
		if !other && endsWith(w, secretEndings) || slices.Contains(secretWords, w) {
			return true
		}
	}
	return false
}

// base64 matches a key in that encoding, which may begin with a slash.
var base64 = regexp.MustCompile(`^[A-Za-z0-9+/]{20,}={0,2}$`)

// Holds reports whether a setting has a secret as its value. Under a name such as tls_key, a file's path is none.
func Holds(name, value string) bool {
	if !Names(name) {
		return false
	}
	encoded := func() bool { return base64.MatchString(value) && value != strings.ToLower(value) }
	password := func() bool { // the shell's PWD and OLDPWD are paths
		whole := strings.Join(words(name), "")
		return contains(whole, alwaysSecret) || endsWith(whole, []string{"pass", "pwd"}) && whole != "pwd" && whole != "oldpwd"
	}
	return !strings.HasPrefix(value, "/") || password() || encoded()
}

// holdsCommand reports whether a setting is hidden as a whole in a copy of the settings, because secrets are often a
// part of it.
func holdsCommand(name string) bool {
	name = strings.ToLower(name)
	return endsWith(name, []string{"command", "conninfo", "_headers"}) ||
		slices.Contains([]string{"auth", "callbacks", "pre_promote", "before_stop", "post_init", "post_bootstrap"}, name)
}

// word ends at a blank outside quotes. Within them a quote is doubled (PgBouncer) or follows a backslash (libpq, JSON).
const word = `(?:'(?:\\+.|[^'\\])*'|'[^']*'|\\"[^"]*"|"(?:\\.|[^"\\])*"|\\.|\S)+`

// These match what follows a name, and have its value as their group. A quoted file name that a colon follows has none.
var (
	assigned  = regexp.MustCompile(`^(?:\s*=\s*(` + word + `)|\\?["']\s*:\s*(\\"[^"]*"|"(?:\\.|[^"\\])*"?|'[^']*'|\d+))`)
	nextValue = regexp.MustCompile(`^(?:["'],)?\s+(` + word + `)`)
)

func inName(c byte) bool { return inWord(c) || c == '_' || c == '-' || c == '.' }

// announced calls found with the place of each secret that follows its name in a text: as name=value, as --name value, or
// as in JSON.
func announced(text string, found func(from, to int)) {
	for i := 0; i < len(text); i++ {
		start := i
		for i < len(text) && inName(text[i]) {
			i++
		}
		name, rest := text[start:i], text[i:]
		option := strings.HasPrefix(name, "--")
		// Most words are followed by none of these. A bare "key" is mostly one of the store.
		if next := strings.TrimLeft(rest[:min(len(rest), 100)], " \t"); name == "" || next == "" ||
			!option && !strings.ContainsRune(`="'\`, rune(next[0])) || name == "key" || !Names(name) {
			continue
		}
		at := assigned.FindStringSubmatchIndex(rest)
		if at == nil && option {
			if at = nextValue.FindStringSubmatchIndex(rest); at != nil && strings.HasPrefix(rest[at[2]:], "--") {
				continue
			}
		}
		if at == nil {
			continue
		}
		if at[2] < 0 {
			at = at[2:]
		}
		if Holds(name, strings.Trim(rest[at[2]:at[3]], `"'\,;)]}`)) {
			found(i+at[2], i+at[3])
			i += at[3] - 1
		}
	}
}
