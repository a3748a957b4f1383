package pgmgr

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// usedLibrariesSQL has one row for each library of a database's functions.
const usedLibrariesSQL = `SELECT json_build_object('Library', probin, 'User', 'function ' || min(proname::text))
	FROM pg_proc WHERE prolang = 13 AND probin IS NOT NULL AND oid >= 16384 GROUP BY probin ORDER BY probin`

// databasesPerCheck is how many databases a check asks without a sign of a change. Each costs the server a process.
const databasesPerCheck = 30

type databaseKey struct{ Name, OID string }

// libraryUsage is which libraries a database's functions used when it was last asked.
type libraryUsage struct {
	libraries []LibraryUse
	asked     time.Time
	// written is the time of pg_proc's file then. It is zero if the table has moved, and follows a change only by the next checkpoint.
	written time.Time
}

// libraries checks that the library files exist. It loads none, because a library's initialization could do anything to
// the server.
func (c *readyCheck) libraries(ctx context.Context, s *serverFiles) {
	for _, library := range pgconf.LibraryList(s.value("session_preload_libraries")) {
		c.needs(s, LibraryUse{Library: library, User: "session_preload_libraries"})
	}
	ask := func(database, sql, where string) ([]LibraryUse, bool) {
		ctx, cancel := context.WithTimeout(ctx, readyStep)
		defer cancel()
		all, err := c.m.LibrariesIn(ctx, database, sql, where)
		failed := err != nil && !WrongLogin(err) // else it was dropped meanwhile, or pg_hba keeps the superuser out on purpose
		if failed {
			c.unchecked("the libraries that its databases use", err)
		}
		return all, !failed
	}
	shared, _ := ask(c.cfg.AgentDatabase(), ClusterLibrariesSQL, "")
	c.needs(s, shared...)
	c.databases(s, func(name string) ([]LibraryUse, bool) { return ask(name, usedLibrariesSQL, " in database "+name) })
}

// databases checks the libraries of all databases. It asks those that are new or have changed, those whose turn it is, and one for
// each missing library. For the others it goes by their last answers.
func (c *readyCheck) databases(s *serverFiles, ask func(name string) (used []LibraryUse, ok bool)) {
	var before map[databaseKey]libraryUsage
	if last := c.m.usedLibraries.Load(); last != nil {
		before = *last
	}
	turn := slices.SortedStableFunc(slices.Values(s.Databases), func(a, b databaseKey) int { return before[a].asked.Compare(before[b].asked) })
	turn = turn[:min(len(turn), databasesPerCheck)]
	newFlaw := func(l LibraryUse) bool { return !c.has(FlawLibrary, l.Library) && c.lacks(s, l.Library) }
	now := map[databaseKey]libraryUsage{}
	for _, db := range s.Databases {
		u, known := before[db]
		written := disk.Modified(c.cfg.DataPath("base/" + db.OID + "/1255"))
		if !known || !written.Equal(u.written) || slices.Contains(turn, db) || slices.ContainsFunc(u.libraries, newFlaw) {
			u = libraryUsage{asked: time.Now(), written: written}
			u.libraries, known = ask(db.Name)
			c.needs(s, u.libraries...)
		}
		if known {
			now[db] = u
		}
	}
	c.m.usedLibraries.Store(&now)
}

// needs reports those of the libraries that are not installed.
func (c *readyCheck) needs(s *serverFiles, libraries ...LibraryUse) {
	for _, l := range libraries {
		if c.lacks(s, l.Library) {
			c.found(FlawLibrary, l.Library,
				fmt.Sprintf("The library %s is not installed on %s, and %s needs it", l.Library, c.cfg.Name, l.User),
				fmt.Sprintf("Install the package that has the library on %s, or drop what uses it", c.cfg.Name))
		}
	}
}
