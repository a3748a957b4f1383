package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// ErrEmpty is returned when no source gave a single setting.
var ErrEmpty = errors.New("the configuration is empty")

// Load reads a local configuration. path is a file, or a directory whose *.yml and *.yaml files are merged in the order
// of their names. environ, in the form of os.Environ, overrides it. If path is empty or doesn't exist, only the
// document in PATRONI_CONFIGURATION is used. Without that variable, only the environment is used. Relative directories
// are made absolute.
//
// Load fails only if the configuration can't be read at all. The error is then from the file system, or is a Problems
// with all syntax errors. Validate reports everything else.
//
// Load keeps no state. To reload, the agent calls it again with its original environment, and keeps the old Config if
// that fails.
func Load(path string, environ []string) (*Config, error) {
	c, err := load(path, environ)
	if err != nil {
		return nil, err
	}
	return c.anchored()
}

func load(path string, environ []string) (*Config, error) {
	vars := variables(environ)
	root, problems, err := readFiles(path)
	if err != nil {
		return nil, err
	}
	source := path
	if root == nil {
		if text, ok := vars["CONFIGURATION"]; ok {
			return Parse(configurationVariable, []byte(text))
		}
		root, source = yamltree.NewMap(yamltree.Pos{}), "the environment"
	}
	if dir := str(root.At(containerSection+".passwords_dir"), ""); dir != "" {
		mounted, err := MountedPasswords(dir)
		if err != nil {
			return nil, fmt.Errorf("read regent.container.passwords_dir: %w", err)
		}
		maps.Copy(vars, mounted)
	}
	env, envProblems := environmentTree(vars)
	root = root.Clone()
	patchTree(root, env)
	if len(root.Keys) == 0 {
		if path != "" && source != path {
			return nil, fmt.Errorf("%s doesn't exist, and no %s* variable is set: %w", path, envPrefix, ErrEmpty)
		}
		return nil, fmt.Errorf("%s: %w", source, ErrEmpty)
	}
	return finish(source, root, append(problems, envProblems...)), nil
}

// anchored resolves relative directories against the working directory, as Patroni does. PostgreSQL and the keeper have
// other working directories. It also finds the default run directory.
func (c *Config) anchored() (*Config, error) {
	root, problems := c.root.Clone(), c.problems
	for _, path := range []string{
		"postgresql.data_dir", "postgresql.bin_dir", "postgresql.pgpass", "regent.run_dir", "regent.journal.dir",
		"postgresql.config_dir", "raft.data_dir", targetPath + ".raft.data_dir",
	} {
		t := root.At(path)
		if !t.IsScalar() || t.Text == "" || filepath.IsAbs(t.Text) {
			continue
		}
		dir, err := filepath.Abs(t.Text)
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", path, t.Text, err)
		}
		setPath(root, strings.Split(path, "."), yamltree.NewString(dir, t.Pos))
		problems = append(problems, problemWith(t, Warning, path,
			"is a relative path, which depends on where the agent is started: "+dir, "write an absolute path"))
	}
	out := decodeConfig(c.Source, root, "")
	if str(root.At("regent.run_dir"), "") == "" {
		out = decodeConfig(c.Source, root, displacedRunDir(out.Postgres.DataDir))
	}
	out.problems = problems
	return out, nil
}

// Parse reads one document as a whole configuration. source is its name in messages.
func Parse(source string, text []byte) (*Config, error) {
	root, problems := parseYAML(source, text)
	if root == nil {
		return nil, Problems(problems)
	}
	if root.IsNull() {
		return nil, fmt.Errorf("%s: %w", source, ErrEmpty)
	}
	if !root.IsMap() {
		return nil, Problems{notMapping(root)}
	}
	return finish(source, root, problems), nil
}

func finish(source string, root *yamltree.Node, problems []Problem) *Config {
	c := decodeConfig(source, normalizeLocal(root), "")
	c.problems = problems
	return c
}

func notMapping(t *yamltree.Node) Problem {
	return problemAt(t.Pos, Error, "", "the document is "+t.Kind.String()+", not a mapping",
		"begin with `scope: NAME` at the left margin")
}

// readFiles returns the merged tree of a file or directory; nil when nothing is there.
func readFiles(path string) (*yamltree.Node, []Problem, error) {
	if path == "" {
		return nil, nil, nil
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil, nil
	case err != nil:
		return nil, nil, unreadable(err)
	case info.Mode().IsRegular():
		return mergeFiles([]string{path})
	case !info.IsDir():
		return nil, nil, fmt.Errorf("read configuration %s: neither a file nor a directory", path)
	}
	entries, err := os.ReadDir(path) // sorted by name
	if err != nil {
		return nil, nil, unreadable(err)
	}
	var files []string
	for _, e := range entries {
		name := filepath.Join(path, e.Name())
		if !strings.HasSuffix(name, ".yml") && !strings.HasSuffix(name, ".yaml") {
			continue
		}
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			files = append(files, name)
		}
	}
	return mergeFiles(files)
}

func unreadable(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("read configuration: %w: give the file to the agent's user (it holds passwords: mode 0600)", err)
	}
	return fmt.Errorf("read configuration: %w", err)
}

func mergeFiles(files []string) (*yamltree.Node, []Problem, error) {
	root := yamltree.NewMap(yamltree.Pos{})
	var problems, fatal Problems
	for _, file := range files {
		text, err := readLimited(file)
		if err != nil {
			return nil, nil, unreadable(err)
		}
		t, found := parseYAML(file, text)
		switch {
		case t == nil:
			fatal = append(fatal, found...)
		case t.IsNull():
		case !t.IsMap():
			fatal = append(fatal, notMapping(t))
		default:
			problems = append(problems, found...)
			patchTree(root, t)
			root.Pos = t.Pos
		}
	}
	if len(fatal) > 0 {
		return nil, nil, fatal
	}
	return root, problems, nil
}
