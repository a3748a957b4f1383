package install

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// use is what a setting does with a path.
type use struct {
	// tests are the letters of test(1) that must hold, and verb says that in words.
	tests, verb string
	// created is how many missing levels of directories the program makes itself.
	created int
	// label is what a PEM file must have.
	label string
}

var (
	readsFile  = use{tests: "fr", verb: "read the file"}
	readsDir   = use{tests: "drx", verb: "read the directory"}
	writesDir  = use{tests: "dwx", verb: "write to the directory"}
	createsDir = use{tests: "dwx", verb: "write to or create the directory", created: 1}
	createsAll = use{tests: "dwx", verb: "write to or create the directory", created: 100}
	runsFile   = use{tests: "fx", verb: "run"}

	includedFile = regexp.MustCompile(`(?:^|[\s,])@("[^"]+"|[^\s,"]+)`)
	keytabType   = regexp.MustCompile(`^[A-Z]+:`)
)

// checkPaths refuses a value that names a file or directory which the user postgres can't use. `postgres -C` opens none, and
// most of them would keep the server from starting, perhaps only after the next reboot.
func (j *join) checkPaths(ctx context.Context, v plan.Value) error {
	var u use
	var paths []string
	switch v.Section {
	case plan.Parameters:
		if missing := j.missingLibraries(ctx, v); len(missing) > 0 {
			return fmt.Errorf("install %s first, so that the user postgres can read it", strings.Join(missing, ", "))
		}
		u, paths = j.pathsOfParameter(strings.ToLower(v.Name), v.Text)
	case plan.PgBackRest:
		u, paths = pathsOfOption(v, j.Settings().PgBackRest)
	case plan.HBA:
		u, paths = readsFile, pathsOfRule(v.Text)
	}
	for _, path := range paths {
		if err := j.checkPath(ctx, v, u, path); err != nil {
			return err
		}
	}
	return nil
}

func (j *join) pathsOfParameter(name, text string) (use, []string) {
	all := j.Settings().PostgreSQL.Parameters
	logs := !slices.Contains([]string{"off", "false", "no", "0"}, strings.ToLower(all.Get("logging_collector")))
	switch {
	case text == "":
	case name == "ssl_crl_file":
		return use{tests: "fr", verb: readsFile.verb, label: "X509 CRL"}, []string{text}
	case name == "ssl_dh_params_file":
		return use{tests: "fr", verb: readsFile.verb, label: "DH PARAMETERS"}, []string{text}
	case name == "hosts_file":
		return readsFile, []string{text}
	case name == "krb_server_keyfile" && slices.Contains([]string{"", "FILE:", "WRFILE:"}, keytabType.FindString(text)):
		return readsFile, []string{keytabType.ReplaceAllString(text, "")}
	case name == "ssl_crl_dir":
		return readsDir, []string{text}
	case name == "dynamic_library_path" || name == "extension_control_path":
		return readsDir, slices.DeleteFunc(strings.Split(text, ":"), func(dir string) bool { return strings.HasPrefix(dir, "$") })
	case name == "external_pid_file":
		return writesDir, []string{filepath.Dir(text)}
	case name == "stats_temp_directory" && text != "pg_stat_tmp":
		return writesDir, []string{text}
	case name == "log_directory" && logs:
		return createsDir, []string{text}
	case name == "log_filename" && logs && strings.Contains(text, "/") && !strings.Contains(filepath.Dir(text), "%"):
		return writesDir, []string{filepath.Join(cmp.Or(all.Get("log_directory"), "log"), filepath.Dir(text))}
	case strings.HasSuffix(name, "_command") && !strings.Contains(name, "."):
		// Only a path is certain: a bare word may be the shell's own, or in the server's PATH.
		words, _ := shellquote.Split(text)
		if len(words) > 0 && strings.Contains(words[0], "/") && !strings.ContainsAny(words[0], "$`=%~*?;&|<>(") {
			return runsFile, words[:1]
		}
	}
	return use{}, nil
}

func pathsOfOption(v plan.Value, all plan.Values) (use, []string) {
	switch name := repoPrefix.ReplaceAllString(v.Name, ""); {
	case regexp.MustCompile(`-(ca|cert|key)-file$`).MatchString(name) || name == "gcs-key" && all.Get(v.Name+"-type") != "token":
		return readsFile, []string{v.Text}
	case strings.HasSuffix(name, "-ca-path"):
		return readsDir, []string{v.Text}
	case name == "log-path":
		return writesDir, []string{v.Text}
	case name == "lock-path" || name == "spool-path":
		return createsAll, []string{v.Text}
	}
	return use{}, nil
}

// pathsOfRule returns the files with names that a rule of pg_hba includes. Its options can have an at sign too.
func pathsOfRule(rule string) (paths []string) {
	head := regexp.MustCompile(`^\s*(?:(?:"[^"]*"|,\s*|[^\s"#])+\s*){1,3}`).FindString(rule)
	for _, found := range includedFile.FindAllStringSubmatch(regexp.MustCompile(`(^|[\s,])"[^"]*"`).ReplaceAllString(head, "$1"), -1) {
		paths = append(paths, strings.Trim(found[1], `"`))
	}
	return paths
}

func (j *join) checkPath(ctx context.Context, v plan.Value, u use, written string) error {
	path := j.fromDataDir(written)
	if inner, err := filepath.Rel(j.facts.DataDir, path); err == nil && filepath.IsLocal(inner) && !j.hasData() {
		return j.checkFuturePath(v, u, inner)
	}
	nearest := path
	for level := 0; level < u.created && !exists(nearest); level++ {
		nearest = filepath.Dir(nearest)
	}
	if !j.may(ctx, u.tests, nearest) {
		why := "check its type, and the owner and mode of it and of the directories above it"
		if !exists(nearest) {
			why = nearest + " does not exist"
		}
		return fmt.Errorf("the user postgres cannot %s %s: %s", u.verb, path, why)
	}
	if u.label != "" {
		if _, err := run(ctx, j.host.postgres, "grep", "-q", "-e", "-----BEGIN .*"+u.label, "--", path); err != nil {
			return fmt.Errorf("%s has no %s in the PEM format", path, u.label)
		}
	}
	return nil
}

// checkFuturePath is for a path within a data directory that is still empty. A copy of another member may bring the file. That
// member has checked it, if the setting is for all.
func (j *join) checkFuturePath(v plan.Value, u use, inner string) error {
	own := slices.ContainsFunc(j.Host().All(), func(other plan.Value) bool { return other.Key() == v.Key() && other.Text == v.Text })
	switch copied := j.peers.created || j.facts.Restore || j.Cluster.StandbyOf != nil; {
	case inner == "." && strings.HasPrefix(u.tests, "d") || strings.Count(inner, "/") < u.created:
		return nil
	case copied && !own:
		j.app.Errorf("Warning: %s needs %s in the data directory. PostgreSQL may not start unless the copy of the data brings it.\n",
			v.Key(), inner)
		return nil
	}
	return fmt.Errorf("the new data directory %s will lack %s: put it elsewhere, and give its absolute path", j.facts.DataDir, inner)
}

// fromDataDir resolves a path as the server does, whose working directory that is.
func (j *join) fromDataDir(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	dir, err := filepath.EvalSymlinks(j.facts.DataDir)
	if err != nil || filepath.IsLocal(path) {
		dir = j.facts.DataDir
	}
	return filepath.Join(dir, path)
}

// may reports whether some tests of test(1) hold for the user postgres.
func (j *join) may(ctx context.Context, tests, path string) bool {
	var script []string
	for _, letter := range tests {
		script = append(script, fmt.Sprintf(`test -%c "$0"`, letter))
	}
	_, err := run(ctx, j.host.postgres, "sh", "-c", strings.Join(script, " && "), path)
	return err == nil
}

// missingLibraries returns those that a parameter names and PostgreSQL would not find.
func (j *join) missingLibraries(ctx context.Context, v plan.Value) []string {
	dirs, names := j.libraryPath(), pgconf.LibraryList(v.Text)
	switch strings.ToLower(v.Name) {
	case "shared_preload_libraries", "session_preload_libraries", "oauth_validator_libraries", "archive_library":
	case "local_preload_libraries":
		dirs = []string{"$libdir/plugins"}
	case "jit_provider":
		dirs = []string{"$libdir"}
	default:
		return nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return j.hasLibrary(ctx, name, dirs) })
}

func (j *join) libraryPath() []string {
	return strings.Split(cmp.Or(j.Settings().PostgreSQL.Parameters.Get("dynamic_library_path"), "$libdir"), ":")
}

// libDir is where PostgreSQL has its own libraries, or "" if that is an unusual place.
func (j *join) libDir() string {
	for _, dir := range []string{"../lib", "../lib/postgresql", "../lib64/pgsql"} {
		if dir = filepath.Join(j.facts.BinDir, dir); exists(filepath.Join(dir, "plpgsql.so")) {
			return dir
		}
	}
	return ""
}

// hasLibrary searches as PostgreSQL does. It is also true if it can't tell.
func (j *join) hasLibrary(ctx context.Context, name string, dirs []string) bool {
	paths := []string{name}
	if !strings.Contains(name, "/") {
		paths = nil
		for _, dir := range dirs {
			paths = append(paths, dir+"/"+name)
		}
	}
	return slices.ContainsFunc(paths, func(path string) bool {
		if rest, below := strings.CutPrefix(path, "$libdir/"); below && j.libDir() == "" {
			return true
		} else if below {
			path = filepath.Join(j.libDir(), rest)
		}
		return j.may(ctx, "fr", j.fromDataDir(path)+".so") || j.may(ctx, "fr", j.fromDataDir(path))
	})
}
