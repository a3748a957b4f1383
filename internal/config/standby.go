package config

// followsRemote: host, port or restore_command make a standby cluster; other keys
// alone do nothing.
func followsRemote(t *tree) bool {
	for _, k := range []string{"host", "port", "restore_command"} {
		if v := t.get(k); !v.isNull() && hasContent(v) {
			return true
		}
	}
	return false
}
