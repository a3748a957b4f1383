package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/internal/provision/nolink"
)

const (
	ignoreFile  = ".gitignore"
	ignoreBegin = "# Regent writes this part, so that Git takes no secret."
	ignoreEnd   = "# Your own rules go below, such as !/README.md"
	// secretFiles is for a message.
	secretFiles = "secrets*.yml, ca.key, certificates/, *.tar, and rotation.yml if there is one"
)

var (
	ownRules = regexp.MustCompile(`(?s)` + regexp.QuoteMeta(ignoreBegin) + `.*?` + regexp.QuoteMeta(ignoreEnd) + `\r?\n?`)
	// secretFile also matches temporary files, and the copies that editors and people make.
	secretFile = regexp.MustCompile(`secrets.*\.yml|rotation\.yml|\.key\b|\.tar\b`)
	noSecret   = regexp.MustCompile(`(?i)^(true|false|on|off|yes|no|)$`)
)

// Protect keeps the secrets of a cluster's directory from other users and from Git, and returns warnings for the user.
func Protect(ctx context.Context, path string) (warnings []string) {
	description, err := nolink.Read(filepath.Join(path, clusterFile))
	if err != nil {
		return nil // there is no plan yet
	}
	if err := keepFromGit(path, description); err != nil {
		warnings = append(warnings, fmt.Sprintf("nothing keeps Git from taking the secrets in %s: %v", path, err))
	}
	return slices.Concat(warnings, makePrivate(path), askGit(ctx, path, secretIn(description)))
}

// keepFromGit ignores every file but a few. The user's own rules come afterwards, and so they win.
func keepFromGit(path string, description []byte) error {
	old, err := nolink.Read(filepath.Join(path, ignoreFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	rule := "!/" + clusterFile
	if key := secretIn(description); key != "" {
		rule = fmt.Sprintf("# %s stays out, because %q seems to have a secret.", clusterFile, key)
	}
	own := strings.Join([]string{ignoreBegin, "/*", "!/" + ignoreFile, "!/" + caCert, "!/" + pendingFile, rule, "!/" + appliedFile,
		ignoreEnd, ""}, "\n")
	if strings.Contains(strings.ReplaceAll(string(old), "\r", ""), own) {
		return nil
	}
	text := own + strings.TrimPrefix(ownRules.ReplaceAllString(string(old), ""), byteOrderMark)
	return nolink.Write(filepath.Join(path, ignoreFile), []byte(text), nolink.Owner{UID: -1, GID: -1, Mode: 0o600})
}

// secretIn returns the key of a setting that seems to have a secret, or "".
func secretIn(description []byte) string {
	tree, _ := yamltree.Parse("", description, yamltree.GoYAML)
	return secretBelow("", tree)
}

func secretBelow(key string, n *yamltree.Node) (found string) {
	if n == nil || strings.HasSuffix(key, "authority_key") { // that is a path
		return ""
	}
	if n.IsScalar() && !noSecret.MatchString(n.Text) && Hide(key, n.Text) != n.Text {
		return key
	}
	for _, item := range n.List {
		found = cmp.Or(found, secretBelow(key, item))
	}
	for _, e := range n.Keys {
		found = cmp.Or(found, secretBelow(yamltree.JoinPath(key, e.Key), e.Value))
	}
	return found
}

// makePrivate is for a directory that Git or a copy has made.
func makePrivate(path string) (warnings []string) {
	names, _ := fs.Glob(os.DirFS(path), "*") // the patterns are valid
	keys, _ := fs.Glob(os.DirFS(path), certificatesDir+"*")
	for _, name := range append(slices.DeleteFunc(append(names, keys...), func(n string) bool { return !secretFile.MatchString(n) }), ".") {
		file := filepath.Join(path, name)
		info, err := nolink.Stat(file)
		if err != nil || info.Mode()&0o077 == 0 || !info.IsDir() && !info.Mode().IsRegular() {
			continue
		}
		f, err := nolink.Open(file)
		if err == nil {
			err = errors.Join(f.Chmod(info.Mode()&^0o077), f.Close())
		}
		if now, _ := nolink.Stat(file); err != nil || now == nil || now.Mode()&0o077 != 0 { // some file systems ignore modes
			return []string{fmt.Sprintf("other users can read %s, and its mode cannot be changed. Move the directory to a private place.", file)}
		}
		if name == "." {
			warnings = []string{"other users had access to " + file + ". Now only its owner has, also to the files with secrets."}
		}
	}
	return warnings
}

// askGit warns of secrets that Git has or would take. A rule for that very file means that the user wants it, as with git-crypt.
// key is the result of secretIn.
func askGit(ctx context.Context, path, key string) (warnings []string) {
	rules, _ := nolink.Read(filepath.Join(path, ignoreFile)) // keepFromGit has reported an error
	wanted := strings.Fields(strings.ReplaceAll(ownRules.ReplaceAllString(string(rules), ""), "!/", "!"))
	list := func(options ...string) []string {
		args := append([]string{"-C", path, "-c", "core.fsmonitor=", "ls-files", "-z", "--exclude-standard"}, options...)
		out, _ := exec.CommandContext(ctx, "git", args...).Output() // without Git or a repository, there is nothing to say
		return slices.DeleteFunc(strings.Split(string(out), "\x00"), func(name string) bool {
			secret := secretFile.MatchString(name) || name == clusterFile && key != ""
			return !secret || slices.Contains(wanted, "!"+name)
		})
	}
	tracked, ignore := list("--cached"), filepath.Join(path, ignoreFile)
	untrack := func(names ...string) string {
		return shellquote.Join(append([]string{"git", "-C", path, "rm", "--cached", "-f", "--"}, names...)...)
	}
	advice := fmt.Sprintf("%s in %s seems to have a secret. To share it all the same, add the line !/%[2]s at the end of %s. ",
		key, clusterFile, ignore)
	if slices.Contains(tracked, clusterFile) {
		warnings = append(warnings, advice+"Otherwise, before your next commit, take the file out of Git with: "+untrack(clusterFile))
	} else if slices.Contains(list("--others", "--ignored"), clusterFile) {
		warnings = append(warnings, advice+"Until then, Git ignores the file.")
	}
	if tracked = Without(tracked, []string{clusterFile}); len(tracked) > 0 {
		warnings = append(warnings, "Git tracks files with secrets. If a commit with them has left this computer, change the passwords "+
			"and run `regent apply --rotate`. Take the files out of Git with: "+untrack(tracked...))
	}
	if loose := list("--others"); len(loose) > 0 {
		warnings = append(warnings, fmt.Sprintf("a rule in %s lets Git take the secrets in %s. Remove that rule.",
			ignore, strings.Join(loose, ", ")))
	}
	return warnings
}
