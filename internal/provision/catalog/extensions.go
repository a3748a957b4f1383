package catalog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/provision/plan"
)

const installed = `SELECT extname FROM pg_extension`

// readExtensions reads what is preloaded, and refuses an extension that the server lacks.
func (w *work) readExtensions(ctx context.Context) error {
	said, err := w.list(ctx, home, `SHOW shared_preload_libraries; SELECT current_setting('`+plan.CronDatabase+`', true)`)
	if err != nil {
		return fmt.Errorf("read the preloaded libraries: %w", err)
	}
	w.loaded, w.scheduler = plan.LibrariesIn(said[0]), said[1]
	if len(w.plan.Extensions()) == 0 {
		return nil
	}
	available, err := w.list(ctx, home, `SELECT name FROM pg_available_extensions`)
	if err != nil {
		return fmt.Errorf("read the available extensions: %w", err)
	}
	return lacks(plan.Without(w.plan.Extensions(), available))
}

func lacks(extensions []string) error {
	if len(extensions) == 0 {
		return nil
	}
	return fmt.Errorf("PostgreSQL lacks the extension %s: check the name, and install its package on all members",
		strings.Join(extensions, ", "))
}

func (w *work) compareExtensions(ctx context.Context, d plan.Database) (err error) {
	var present []string
	if w.owners[d.Name] != "" && len(d.Extensions) > 0 {
		if present, err = w.list(ctx, d.Name, installed); err != nil {
			return err
		}
	}
	owner := w.plan.OwnerOf(d)
	for _, name := range d.Extensions {
		isNew := !slices.Contains(present, name)
		if len(plan.Without(plan.LibrariesOf(name), w.loaded)) > 0 || name == "pg_cron" && w.scheduler != d.Name {
			w.Waiting = union(w.Waiting, []string{name})
			continue
		}
		if isNew { // with CASCADE, an extension that has a schema of its own ignores this one
			w.later = append(w.later, step{w.say("create the extension %s in the database %s", name, d.Name),
				d.Name, "CREATE EXTENSION IF NOT EXISTS " + ident(name) + " SCHEMA public CASCADE", ""})
		}
		if name == "pg_cron" {
			err = w.ifAny(ctx, isNew || w.owners[d.Name] != owner, step{fmt.Sprintf("let %s schedule jobs with pg_cron", owner), d.Name, "",
				`SELECT format('GRANT USAGE ON SCHEMA cron TO %I', ` + literal(owner) + `)
				WHERE NOT has_schema_privilege(` + literal(owner) + `, 'cron', 'USAGE')`})
		}
	}
	return err
}

// findLibraries looks into databases until each preloaded library is accounted for. One that it can't read may need them all.
func (w *work) findLibraries(ctx context.Context) {
	unused := w.loaded
	databases, err := w.list(ctx, home, `SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate AND datconnlimit <> -2
		ORDER BY oid`)
	for _, name := range databases {
		if err == nil && len(unused) > 0 {
			var present []string
			present, err = w.list(ctx, name, installed)
			unused = plan.Without(unused, plan.LibrariesOf(present...))
		}
	}
	w.Libraries = w.loaded
	if err == nil {
		w.Libraries = plan.Without(w.loaded, unused)
	}
	if slices.Contains(w.Libraries, "pg_cron") {
		w.Parameters = plan.Values{{Name: plan.CronDatabase, Text: w.scheduler}}
	}
}

// CheckInstalled refuses a plan with an extension that the installation in binDir lacks. It accepts a layout that it doesn't know.
// It doesn't ask pg_config, which many packages leave out, and which root must not run from a place that postgres has chosen.
func CheckInstalled(_ context.Context, binDir string, c plan.Cluster) error {
	has := func(dir, name string) bool {
		_, err := os.Stat(filepath.Join(binDir, dir, "extension", name+".control"))
		return !errors.Is(err, os.ErrNotExist)
	}
	version := filepath.Base(filepath.Dir(binDir))
	for _, dir := range []string{"../share", "../share/postgresql", "../share/pgsql", "../../../../share/postgresql/" + version} {
		if has(dir, "plpgsql") && !c.PostgreSQL.Parameters.Has("extension_control_path") {
			return lacks(slices.DeleteFunc(c.Extensions(), func(name string) bool { return has(dir, name) }))
		}
	}
	return nil
}
