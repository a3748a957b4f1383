package archtest

import (
	"fmt"
	"slices"
	"strings"
)

// A pattern names packages: "fsm" (of this module), "dcs/..." (with everything below),
// "std" (the standard library), "std:net/http" (one package of it, "std:os/..." with what
// is below), "foreign" (anybody's module) or a foreign import path.

// arrow is a rule on what some packages may import. Its reason is printed with a violation.
type arrow struct {
	who []string
	// except takes packages out of who.
	except []string
	// may lists all that who may import; nil means anything.
	may []string
	// never lists what who must not import.
	never []string
	// linked applies the rule to all of this module's packages that who imports, directly or indirectly.
	linked bool
	reason string
}

// pure lists the packages that do no I/O and read no clock.
var pure = []string{
	"events", "fsm", "fsm/choice", "fsm/cutover", "fsm/quorum", "fsm/slots", "fsm/succession", "fsm/topology", "dcs", "dcs/embedded/kv",
	"fsm/internal/migration", "fsm/internal/failsafe", "fsm/internal/lease", "fsm/internal/takeover",
	"dcs/kubernetes/internal/layout", "internal/health", "internal/base/pyjson", "internal/agent/wire",
}

// testMachinery may import internal/sandbox: the test kits, and cmd/regent for its demo.
var testMachinery = []string{
	"chaos/...", "internal/sandbox/...", "scripts/...", "cmd/regent-chaos/...", "cmd/regent",
	"dcs/dcstest", "dcs/etcd3/etcdtest", "dcs/consul/consultest", "pgmgr/pgtest",
}

// arrows returns the import rules of docs/dev/ARCHITECTURE.md, section 2.
func arrows() []arrow {
	return []arrow{
		{
			who: pure, never: []string{
				"std:os/...", "std:net", "std:net/http/...", "std:net/rpc/...", "std:net/smtp", "std:syscall/...", "std:io/fs",
				"std:io/ioutil", "std:log/...", "std:runtime/...", "std:math/rand/...", "std:crypto/rand", "std:unsafe",
			},
			reason: "the pure packages decide from events alone; what reads the world can't be replayed. Bring it in as an event",
		},
		{
			who: []string{"fsm/..."}, never: []string{"std:sync/..."},
			reason: "one goroutine calls the machine; with sync, the gate would play its worlds again under the race detector, for minutes",
		},
		{
			who: []string{"events"}, may: []string{"std"},
			reason: "events is the vocabulary that everything shares, so it depends on nothing",
		},
		{
			who:    []string{"fsm/choice", "fsm/cutover", "fsm/quorum", "fsm/succession", "fsm/topology"},
			may:    []string{"std", "events", "fsm/quorum"},
			reason: "a calculation gets what it needs as arguments, so that all small cases can be tried without a machine",
		},
		{
			who: []string{"fsm/slots"}, may: []string{"std", "events", "fsm/succession", "fsm/topology"},
			reason: "the plan for slots gets what it needs as arguments, and knows who streams from whom",
		},
		{
			who: []string{"fsm/internal/..."}, may: []string{"std", "events", "fsm/quorum", "fsm/succession"},
			reason: "a part of the state gets what it needs as arguments; only fsm joins the parts and orders actions",
		},
		{
			who: []string{"fsm"}, may: []string{"std", "events", "fsm/...", "github.com/looplab/fsm"},
			reason: "the machine knows events and its own table; it never sees a connection, a store or a configuration file",
		},
		{
			who: []string{"dcs"}, may: []string{"std", "events", "internal/base/pyjson"},
			reason: "the store's contract is shared by all backends and depends on none",
		},
		{
			who: []string{"dcs/embedded/kv"}, may: []string{"std", "events", "dcs"},
			reason: "the replicated machine must compute the same on every node; raft is its caller, not its dependency",
		},
		{
			who: []string{"dcs/..."}, except: append([]string{"dcs/dcstest", "dcs/etcd3/etcdtest", "dcs/consul/consultest"}, pure...),
			may: []string{
				"std", "foreign", "events", "dcs/...",
				"internal/base/atomicfile", "internal/base/dial", "internal/base/mono", "internal/base/routines", "internal/base/tlsconf",
			},
			reason: "a store stores; it decides nothing and knows no PostgreSQL. The agent translates what it says into events",
		},
		{
			who: []string{"dcs/dcstest", "dcs/etcd3/etcdtest", "dcs/consul/consultest"},
			may: []string{"std", "foreign", "events", "dcs/...", "internal/base/mono", "internal/base/routines", "internal/base/tlsconf",
				"internal/sandbox/procs"},
			reason: "the stores' test kits know what a store knows, and run servers",
		},
		{
			who: []string{"events/journal"}, may: []string{"std", "golang.org/x/sys/...", "events", "internal/base/mono"},
			reason: "the journal keeps records without knowing what they mean, so that an old one can always be read",
		},
		{
			who: []string{"pgmgr", "pgmgr/..."}, except: []string{"pgmgr/keeper", "pgmgr/pgtest"},
			may: []string{
				"std", "foreign", "events", "internal/base/atomicfile", "internal/base/dial", "internal/base/mono", "internal/base/tlsconf",
				"internal/base/formerprimary", "internal/base/pgclient", "internal/base/pgpass", "internal/base/routines", "fsm/choice", "pgmgr/...",
				"internal/base/backrest", "internal/base/dirsocket", "internal/base/child",
			},
			reason: "pgmgr carries out verbs on one PostgreSQL; it knows neither the store nor the machine that asks for them",
		},
		{
			who: []string{"pgmgr/pgconf", "pgmgr/pgdata", "pgmgr/pgproc"}, may: []string{"std", "events", "github.com/prometheus/procfs"},
			reason: "these read texts, files and processes from plain arguments; they know no Manager and open no connection",
		},
		{
			who: []string{"internal/config/yamltree"}, may: []string{"std", "go.yaml.in/yaml/v4/...", "internal/base/pyjson"},
			reason: "the tree knows YAML and JSON; what the keys mean is the business of config",
		},
		{
			who: []string{"internal/base/atomicfile", "internal/base/dial", "internal/base/pyjson"}, may: []string{"std"},
			reason: "the stores share these with the layers above them, so they depend on nothing",
		},
		{
			who: []string{"pgmgr/pgtest"},
			may: []string{"std", "foreign", "events", "internal/base/mono", "pgmgr/...", "internal/base/child",
				"internal/sandbox/procs", "internal/sandbox/testset"},
			reason: "PostgreSQL's test kit knows what pgmgr knows, and runs the tests again as another user",
		},
		{
			who:    []string{"internal/base/child", "internal/sandbox/procs"},
			may:    []string{"std", "golang.org/x/sys/..."},
			reason: "leaves that test kits and sandboxes share know none of them",
		},
		{
			who: []string{"pgmgr/keeper"}, may: []string{"std", "golang.org/x/sys/...", "events", "internal/base/mono", "internal/base/dirsocket"},
			reason: "the keeper links its protocol, and must stay small enough to be left alone",
		},
		{
			who: []string{"internal/base/mono", "internal/base/dirsocket"}, may: []string{"std", "golang.org/x/sys/...", "events"},
			reason: "the clock and the socket are leaves that anything impure may import",
		},
		{
			who: []string{"cmd/regent-keeper/..."}, linked: true,
			may: []string{
				"std", "golang.org/x/sys/...", "events", "internal/base/buildinfo", "internal/base/mono", "pgmgr/keeper", "cmd/regent-keeper/...",
				"internal/base/atomicfile", "internal/base/dirsocket", "internal/base/formerprimary",
			},
			never:  []string{"std:net/http/...", "std:crypto/...", "std:regexp", "std:database/sql/...", "std:testing/..."},
			reason: "the keeper outlives agents and holds the fence alone: little logic, no network, no store, a few MB (ADR 0009)",
		},
		{
			who: []string{"cmd/regent/..."},
			may: []string{
				"std", "github.com/spf13/cobra", "internal/base/buildinfo", "internal/agent/daemon", "internal/cli/...",
				"internal/client/session", "internal/sandbox/demo", "internal/sandbox",
			},
			reason: "cmd/regent is main and cobra commands; what a command does belongs in daemon or cli",
		},
		{
			who: []string{"..."}, except: []string{"internal/cli/...", "cmd/..."}, never: []string{"internal/cli/...", "github.com/spf13/..."},
			reason: "the command line only parses and prints; what others need of it belongs below internal/client",
		},
		{
			who: []string{
				"internal/cli/...", "internal/client/...", "internal/provision/...", "internal/backup", "internal/dbimport", "internal/health/...",
			},
			linked: true, never: []string{"internal/agent/...", "internal/proxy/..."},
			reason: "the commands reach an agent through the DCS and the REST API only; what both need belongs below internal/client",
		},
		{
			who: []string{"cmd/regent/..."}, linked: true, never: []string{"chaos/..."},
			reason: "the agent's binary must not carry code that breaks things on purpose",
		},
		{
			who: []string{"cmd/..."}, linked: true, never: []string{"pgmgr/pgtest", "dcs/dcstest", "internal/cli/clitest"},
			reason: "test kits stay out of what users run",
		},
		{
			who: []string{"..."}, except: []string{"internal/agent/daemon", "cmd/regent-chaos", "chaos/...", "internal/agent"},
			never:  []string{"internal/agent", "internal/agent/wire"},
			reason: "only daemon and chaos assemble agents; whatever else needs the agent takes a small interface",
		},
		{
			who: []string{"..."}, except: []string{"cmd/regent-chaos/...", "chaos/..."}, never: []string{"chaos/..."},
			reason: "chaos looks at the product from outside; nothing of the product leans on it",
		},
		{
			who: []string{"..."}, except: testMachinery, never: []string{"internal/sandbox/..."},
			reason: "of the product only the demo command uses test machinery; what the product needs belongs in internal/base",
		},
		{
			who: []string{"internal/base/..."}, may: []string{"std", "foreign", "events", "internal/base/..."},
			reason: "base has the small tools that every layer uses, so it knows none of them",
		},
		{
			who: []string{"..."}, except: []string{"fsm"}, never: []string{"github.com/looplab/fsm"},
			reason: "looplab is arbiter and drawing of the one machine in fsm, with its traps fenced in there (ADR 0003)",
		},
		{
			who: []string{"..."}, except: []string{"dcs/kubernetes"}, never: []string{"k8s.io/..."},
			reason: "client-go only logs in; each further package of it costs every agent memory (ADR 0042)",
		},
		{
			who: []string{"..."}, except: []string{"dcs/embedded/..."},
			never:  []string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb/..."},
			reason: "raft is a detail of the embedded store; everybody else sees dcs.Store",
		},
	}
}

func importRules() []Rule {
	return []Rule{{
		Name:   "imports",
		Reason: "see docs/dev/ARCHITECTURE.md, section 2",
		Check: func(t *Tree) []Finding {
			var out []Finding
			for _, a := range arrows() {
				out = append(out, a.check(t)...)
			}
			return out
		},
	}}
}

// check applies the rule to the imports of its packages. Tests may import anything, because they are not linked into a
// binary.
func (a arrow) check(t *Tree) []Finding {
	var out []Finding
	for _, pkg := range t.packages() {
		if !matchAny(a.who, pkg) || matchAny(a.except, pkg) {
			continue
		}
		chains := map[string]string{pkg: ""}
		queue := []string{pkg}
		for len(queue) > 0 {
			from := queue[0]
			queue = queue[1:]
			for _, im := range t.importsOf(from) {
				if !a.allows(im.path) {
					out = append(out, Finding{
						Path: im.file, Line: im.line, Symbol: im.path, Reason: a.reason,
						What: fmt.Sprintf("%s%s imports %s", pkg, chains[from], im.path),
					})
					continue
				}
				own, isOwn := strings.CutPrefix(im.path, Module+"/")
				if _, seen := chains[own]; a.linked && isOwn && !seen {
					chains[own] = chains[from] + " → " + own
					queue = append(queue, own)
				}
			}
		}
	}
	return out
}

func (a arrow) allows(importPath string) bool {
	name := canonical(importPath)
	if matchAny(a.never, name) {
		return false
	}
	return a.may == nil || matchAny(a.may, name)
}

// importLine is one import of a package.
type importLine struct {
	path, file string
	line       int
}

// packages returns the directories with Go code, sorted.
func (t *Tree) packages() []string {
	var out []string
	for _, f := range t.Files {
		if !f.Test {
			out = append(out, f.Pkg)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (t *Tree) importsOf(pkg string) []importLine {
	var out []importLine
	for _, f := range t.Files {
		if f.Test || f.Pkg != pkg {
			continue
		}
		for _, spec := range f.AST.Imports {
			out = append(out, importLine{
				path: strings.Trim(spec.Path.Value, "`\""), file: f.Path, line: t.line(spec.Pos()),
			})
		}
	}
	return out
}

func matchAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return match(p, name) })
}

// canonical names an import: packages of this module by directory, the standard library's with
// "std:" in front, others by their path.
func canonical(importPath string) string {
	if own, ok := strings.CutPrefix(importPath, Module+"/"); ok {
		return own
	}
	if foreign(importPath) {
		return importPath
	}
	return "std:" + importPath
}

// foreign reports whether an import path belongs to another module, that is, begins with a host name.
func foreign(importPath string) bool {
	first, _, _ := strings.Cut(importPath, "/")
	return strings.Contains(first, ".")
}

// match reports whether a pattern matches a canonical name.
func match(pattern, name string) bool {
	std := strings.HasPrefix(name, "std:")
	switch pattern {
	case "...":
		return !std && !foreign(name)
	case "foreign":
		return !std && foreign(name)
	case "std":
		return std
	default:
		return matchPath(pattern, name)
	}
}

func matchPath(pattern, name string) bool {
	if prefix, below := strings.CutSuffix(pattern, "/..."); below {
		return name == prefix || strings.HasPrefix(name, prefix+"/")
	}
	return pattern == name
}
