package production

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// archive is a pgBackRest repository that all members share, with the two scripts that they call.
type archive struct {
	dir, program string
	// from is where the latest backup begins. pgBackRest expires what is older.
	from segment
	// timeout is how long await waits without any missing file arriving.
	timeout time.Duration
}

const backRestConfig = `[global]
repo1-path=%[1]s/repo
repo1-retention-full=1
repo1-bundle=y
lock-path=%[1]s/lock
spool-path=%[1]s/spool
log-level-file=off
log-level-console=off
log-level-stderr=warn
compress-type=lz4
start-fast=y
`

// The scripts' arguments are the profile's directory and the call of pgBackRest.
const (
	pushScript = `#!/bin/sh
file=$1
read -r delay backlog <'%[1]s/lag'
set -- pg_wal/archive_status/*.ready
[ $# -gt "$backlog" ] || sleep "$delay"
exec %[2]s archive-push "$file"
`
	getScript = `#!/bin/sh
[ ! -e '%[1]s/hidden' ] || exit 1
exec %[2]s archive-get "$1" "$2"
`
)

func newArchive(dir string) (*archive, error) {
	program, err := exec.LookPath("pgbackrest")
	if err != nil {
		return nil, fmt.Errorf("the production profile needs pgBackRest: %w", err)
	}
	a := &archive{dir: dir, program: program, timeout: 45 * time.Second}
	call := fmt.Sprintf("'%s' --config='%s' --stanza=demo", program, a.config())
	err = errors.Join(
		os.WriteFile(a.config(), fmt.Appendf(nil, backRestConfig, dir), 0o600), a.lag(0, 0),
		os.WriteFile(a.pushScript(), fmt.Appendf(nil, pushScript, dir, call), 0o700),
		os.WriteFile(a.getScript(), fmt.Appendf(nil, getScript, dir, call), 0o700))
	if err != nil {
		return nil, fmt.Errorf("set up the archive: %w", err)
	}
	return a, nil
}

func (a *archive) config() string { return filepath.Join(a.dir, "pgbackrest.conf") }

// pgBackRest takes no backup unless archive_command contains its name.
func (a *archive) pushScript() string { return filepath.Join(a.dir, "pgbackrest-push") }
func (a *archive) getScript() string  { return filepath.Join(a.dir, "pgbackrest-get") }

// lag makes each file take that long, unless more than backlog files are waiting.
func (a *archive) lag(delay time.Duration, backlog int) error {
	file := filepath.Join(a.dir, "lag")
	if err := os.WriteFile(file+".new", fmt.Appendf(nil, "%.3f %d\n", delay.Seconds(), backlog), 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

func (a *archive) hide(on bool) error {
	if on {
		return os.WriteFile(filepath.Join(a.dir, "hidden"), nil, 0o600)
	}
	return os.RemoveAll(filepath.Join(a.dir, "hidden"))
}

func (a *archive) command(ctx context.Context, args ...string) *exec.Cmd {
	return commandIn(ctx, a.dir, a.program, append([]string{"--config=" + a.config(), "--stanza=demo"}, args...)...)
}

// backRest runs a command of pgBackRest that connects to the primary.
func (p *Profile) backRest(ctx context.Context, args ...string) error {
	n, err := p.cluster.Primary(ctx)
	if err != nil {
		return err
	}
	port, _, _ := n.Ports()
	cmd := p.archive.command(ctx, append(args, "--pg1-path="+n.DataDir(), "--pg1-port="+strconv.Itoa(port), "--pg1-socket-path="+n.RunDir(),
		"--pg1-user=postgres")...)
	cmd.Env = append(cmd.Env, "PGPASSWORD="+p.cluster.Password())
	var said bytes.Buffer
	cmd.Stderr = &said
	if err = n.Machine().Start(cmd); err == nil { // only its host sees a member's tablespaces
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("pgbackrest: %w: %s", err, bytes.TrimSpace(said.Bytes()))
	}
	return nil
}

func (p *Profile) createStanza(ctx context.Context) error { return p.backRest(ctx, "stanza-create") }

// backup replaces the former one, so that a restore replays one row's WAL, however many came before.
func (p *Profile) backup(ctx context.Context) error {
	if err := p.backRest(ctx, "backup", "--type=full"); err != nil {
		return err
	}
	out, err := run(p.archive.command(ctx, "info", "--output=json"))
	if err != nil {
		return err
	}
	var stanzas []struct {
		Backup []struct{ Archive struct{ Start string } }
	}
	if err := json.Unmarshal(out, &stanzas); err != nil {
		return fmt.Errorf("read pgbackrest info: %w", err)
	}
	if len(stanzas) != 1 || len(stanzas[0].Backup) != 1 {
		return fmt.Errorf("pgbackrest info does not show one backup: %s", out)
	}
	p.archive.from, err = parseSegment(stanzas[0].Backup[0].Archive.Start)
	return err
}

// storedName matches complete segments and history files in the repository, but no .partial and no unfinished copy.
var storedName = regexp.MustCompile(`^(?:([0-9A-F]{24})-[0-9a-f]{40}\.lz4|([0-9A-F]{8}\.history))$`)

// files lists the archive, by PostgreSQL's names.
func (a *archive) files() (map[string]bool, error) {
	names := map[string]bool{}
	err := filepath.WalkDir(filepath.Join(a.dir, "repo", "archive"), func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if m := storedName.FindStringSubmatch(d.Name()); m != nil {
			names[m[1]+m[2]] = true
		}
		return nil
	})
	return names, err
}

// await waits for the files for as long as some of them arrive, and returns those that never did.
func (a *archive) await(ctx context.Context, needed []string) ([]string, error) {
	for progress := time.Now(); ; {
		there, err := a.files()
		if err != nil {
			return nil, fmt.Errorf("list the archive: %w", err)
		}
		var missing []string
		for _, name := range needed {
			if !there[name] {
				missing = append(missing, name)
			}
		}
		if len(missing) < len(needed) {
			needed, progress = missing, time.Now()
		}
		if len(missing) == 0 || time.Since(progress) > a.timeout {
			return missing, nil
		}
		if err := pause(ctx); err != nil {
			return nil, err
		}
	}
}

// historyOf reads the primary's own history file of a timeline; the first timeline has none.
func historyOf(n *sandbox.Node, timeline uint32) (string, error) {
	if timeline == 1 {
		return "", nil
	}
	text, err := os.ReadFile(filepath.Join(n.DataDir(), "pg_wal", historyName(timeline)))
	return string(text), err
}
