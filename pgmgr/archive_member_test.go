package pgmgr

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// member is a data directory with its spool and an archive, but without PostgreSQL. By default it is on timeline 2, which began in
// segment 5, and its WAL ends in segment 7. Timeline 3 begins in segment 8.
//
// Tests describe it in words. 1.4 is segment 4 of timeline 1, 1.4p its partial file, 1.2-4 three segments, and h2 a history file.
// A file's value lists its places: 1.4=done+link is marked as done in pg_wal, and has a link in pg_wal/unarchived. A star marks other
// content. known=1:0-4 is the archived range of timeline 1 that ends before segment 4. member.set explains the other words.
type member struct {
	*Manager
	t        *testing.T
	ctx      context.Context
	dir      string
	cfg      Config
	ledger   archiveLedger
	control  pgdata.Control
	seen     events.PostgresState
	peers    ArchivePeers
	server   fakepg.Server
	skips    bool // the upstream's timeline has forked from timeline 1
	reloaded bool
	failing  string
}

const system = fakepg.System

// A row starts from the words of given. Afterwards exactly the facts in want have changed, and -NAME says that one has ended. If
// want has " ! ", the call fails with the words after that.
type archiveRow struct{ name, given, want string }

func play(t *testing.T, given string, do func(*member) error, rows []archiveRow) {
	for _, c := range rows {
		t.Run(c.name, func(t *testing.T) { newMember(t, given+" "+c.given).expect(do, c.want) })
	}
}

func (m *member) expect(do func(*member) error, want string) {
	m.t.Helper()
	before := m.facts()
	err := procs.Failing(m.failing, func() error { return do(m) })
	want, failure, _ := strings.Cut(want, "! ")
	if (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) {
		m.t.Errorf("got the error %v, want %q", err, failure)
	}
	var changes []string
	after := m.facts()
	for name, value := range after {
		if before[name] != value {
			changes = append(changes, strings.TrimSuffix(name+"="+value, "=true"))
		}
	}
	for name := range before {
		if after[name] == "" {
			changes = append(changes, "-"+name)
		}
	}
	if got, wanted := slices.Sorted(slices.Values(changes)), slices.Sorted(slices.Values(words(want))); !slices.Equal(got, wanted) {
		m.t.Errorf("\n got %s\nwant %s", got, wanted)
	}
}

// words spells out the ranges of segments.
func words(text string) (all []string) {
	for word := range strings.FieldsSeq(text) {
		parts := regexp.MustCompile(`^(-?\d\.)(\d+)-(\d+)(.*)`).FindStringSubmatch(word)
		if parts == nil {
			all = append(all, word)
			continue
		}
		for n := Atoi(parts[2]); n <= Atoi(parts[3]); n++ {
			all = append(all, parts[1]+strconv.Itoa(n)+parts[4])
		}
	}
	return all
}

func newMember(t *testing.T, given string) *member {
	dir, err := os.MkdirTemp("", "m") // short, because it holds a socket
	m := &member{t: t, ctx: t.Context(), dir: disk.RealPath(dir), ledger: archiveLedger{Cluster: system}, peers: ArchivePeers{Ready: true}}
	m.must(err)
	t.Cleanup(func() { m.must(os.RemoveAll(dir)) })
	m.cfg = Config{
		DataDir: m.dir + "/data", RunDir: m.dir + "/run", BinDir: m.dir, LocalHost: m.dir, Port: 5432, ArchiveKeep: 100 * segmentSize,
		Superuser: Credentials{Username: "postgres"}, Replication: Credentials{Username: "replicator"},
		Parameters: map[string]string{"archive_mode": "on", "archive_library": "", "wal_keep_size": "16"},
	}
	m.command(`[ ! "$(ls DIR/refused/%f)" ] && ls pg_wal/archive_status/%f.ready && cp %p DIR/archive/%f`)
	m.control = pgdata.Control{State: pgdata.StateInProduction, CheckpointTL: 2, RedoLSN: 6 * segmentSize, WALSegmentSize: segmentSize}
	m.seen = events.PostgresState{Timeline: 2, Position: 7.75 * segmentSize, Received: 7.75 * segmentSize}
	m.server = fakepg.Server{System: system, Timeline: 3, Position: 7*segmentSize + 80}
	m.must(errors.Join(os.MkdirAll(m.cfg.WALPath("archive_status"), 0o700), os.Mkdir(m.cfg.RunDir, 0o700), os.Mkdir(m.dir+"/archive", 0o700),
		MakeSpool(m.cfg)))
	m.write(m.cfg.DataPath("PG_VERSION"), "15")
	m.Manager = Offline(Config{}, slog.New(slog.DiscardHandler))
	var later []string
	for _, word := range words("h2=wal " + given) {
		if !m.set(word) {
			later = append(later, word)
		}
	}
	m.Manager.cfg, m.Keeper = m.cfg, statusOnly{status: m.Status}
	m.writeControl()
	m.must(writeSpooled(m.cfg, spoolLedger, m.ledger))
	if m.seen.PID != 0 {
		_, err = m.Control(t.Context())
		m.must(err)
	}
	m.noteObservation(m.seen, m.cfg.Parameters["archive_mode"])
	for _, word := range later {
		m.disturb(word)
	}
	return m
}

// Status answers for the keeper. Only a reload asks it.
func (m *member) Status(context.Context) (keeper.Status, error) {
	m.reloaded = true
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	return keeper.Status{PID: os.Getpid()}, nil
}

func (m *member) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) write(path, content string) {
	m.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)))
}

func (m *member) command(line string) {
	m.cfg.Parameters["archive_command"] = strings.ReplaceAll("echo %f >>DIR/calls; "+line, "DIR", m.dir)
}

func position(segment string) events.LSN { return events.LSN(Atoi(segment)) * segmentSize }

func archived(text string) events.Archived {
	parts := strings.FieldsFunc(text, func(r rune) bool { return r == ':' || r == '-' })
	return events.Archived{Timeline: events.Timeline(Atoi(parts[0])), From: position(parts[1]), To: position(parts[2])}
}

// set applies a word that describes the files, the configuration or the cluster. It reports whether it is such a word.
func (m *member) set(word string) bool {
	name, value, _ := strings.Cut(word, "=")
	flags := map[string]*bool{
		"saved": &m.ledger.Saved, "linked": &m.ledger.Linked, "untracked": &m.ledger.Untracked, "held": &m.cfg.Held, "sound": &m.peers.Sound,
		"patroni": &m.peers.Untracked, "streaming": &m.seen.Streaming, "recovering-upstream": &m.server.Recovering,
		"skips": &m.skips,
	}
	number := Atoi(value)
	switch name {
	case "primary", "standby": // the test's own process stands for the postmaster
		m.seen.PID, m.seen.InRecovery = os.Getpid(), name == "standby"
		m.write(m.cfg.DataPath("postmaster.pid"), strconv.Itoa(os.Getpid()))
		m.t.Chdir(m.cfg.DataDir)
		if m.seen.InRecovery {
			m.write(m.cfg.DataPath(StandbySignal), "")
		}
	case "timeline":
		m.seen.Timeline, m.control.CheckpointTL = events.Timeline(number), events.Timeline(number)
	case "version":
		m.write(m.cfg.DataPath("PG_VERSION"), value)
	case "at":
		m.seen.Position, m.seen.Received = position(value), position(value)
	case "shutdown":
		m.control.State = pgdata.StateShutDown
	case "known":
		m.ledger.Known = archived(value)
	case "peer":
		m.peers.Known = append(m.peers.Known, archived(value))
	case "led":
		m.ledger.Led = events.Timeline(number)
	case "cluster":
		m.ledger.Cluster = value
	case "last":
		m.ledger.Last, m.ledger.End = archivedName(value), position(value[2:])+160
	case "end": // of the WAL, in bytes into the last segment
		m.ledger.End += events.LSN(number) - 160
	case "lastQueued":
		m.ledger.LastQueued = archivedName(value)
	case "gap":
		m.must(writeSpooled(m.cfg, spoolGap, archiveGap{From: archived("1:" + value).From, To: archived("1:" + value).To}))
	case "archive_mode", "archive_library", "archive_command":
		m.cfg.Parameters[name] = value
	case "wal_keep_size": // in segments
		m.cfg.Parameters[name] = strconv.Itoa(16 * number)
	case "unknown": // postgres -C fails for that setting
		delete(m.cfg.Parameters, value)
	case "room": // archive_keep_size, in segments
		m.cfg.ArchiveKeep = int64(number) * segmentSize
	case "tests": // archive_command shows where the archive is
		m.command("test ! -f DIR/archive/%f && cp %p DIR/archive/%f")
	case "restores": // the value follows the copy in restore_command
		m.cfg.RecoveryConf = map[string]string{"restore_command": "cp " + m.dir + "/archive/%f %p" + value}
	case "remote": // it is in a standby cluster
		m.cfg.Standby = &StandbyCluster{}
	case "forks": // of timeline 3, which a recovery has begun before it reached timeline 2
		m.write(m.cfg.WALPath(archivedName("h3")), "1\t0/5000050\tx\n2\t0/3000050\tx\n")
	case "upstream":
		m.server.Timeline = events.Timeline(number)
	case "upstream-system":
		m.server.System = events.SystemID(value)
	default:
		if flags[name] != nil {
			*flags[name] = true
		} else if !m.put(name, value) {
			return false
		}
	}
	return true
}

// disturb applies a word that describes a trouble, or something that needs the finished member.
func (m *member) disturb(word string) {
	name, value, _ := strings.Cut(word, "=")
	path := cmp.Or(m.places()[value], map[string]string{
		"ledger": SpoolPath(m.cfg, spoolLedger), "gap": SpoolPath(m.cfg, spoolGap), "conf": SpoolPath(m.cfg, spoolConf),
		"spool":  SpoolPath(m.cfg),
		"status": m.cfg.WALPath("archive_status"), "control": m.dir + "/control",
	}[value])
	switch name {
	case "damaged": // a file of nonsense is in its place
		m.must(os.RemoveAll(path))
		m.write(path, "nonsense")
	case "full": // nothing can be created there, and no space is free
		m.must(errors.Join(os.RemoveAll(path), os.Symlink("/proc/self/ns", path)))
	case "blocked": // a directory is in the place of the file, or of the WAL file's mark as done
		path = cmp.Or(path, statusPath(m.cfg, archivedName(value), statusDone))
		m.must(os.RemoveAll(path))
		m.write(path+"/file", "")
	case "blocked-wal":
		m.must(errors.Join(os.Remove(m.cfg.WALPath(archivedName(value))), os.Mkdir(m.cfg.WALPath(archivedName(value)), 0o700)))
	case "no":
		m.must(os.RemoveAll(cmp.Or(path, m.cfg.DataPath(value))))
	case "file":
		m.write(m.cfg.DataPath(value), "\nLABEL: nightly\n")
	case "system": // ALTER SYSTEM
		m.write(m.cfg.DataPath(AutoConf), value+"\n")
	case "recycling":
		m.write(SpoolPath(m.cfg, spoolConf), recyclingConf(value == "off"))
	case "marker":
		m.must(m.Mark(value))
	case "failure":
		m.archive.failure.Store(new("earlier"))
	case "failing": // a system call
		m.failing = value
	case "shared": // an interrupted move has linked the file into the spool
		m.must(os.Link(m.cfg.WALPath(archivedName(value)), SpoolPath(m.cfg, SpoolQueue, archivedName(value))))
	case "mistyped": // the ledger has a range, and a field that can't be read
		m.write(path, `{"known": {"timeline": 1, "to": 83886080}, "led": "one"}`)
	case "whole": // its copy in the archive has a segment's size
		m.must(os.Truncate(m.dir+"/archive/"+archivedName(value), segmentSize))
	case "stuck":
		m.archive.watch = archiveWatch{head: archivedName(value), failing: "stuck", ask: time.Now().Add(time.Hour)}
	case "moved": // the archiver has left the file at which the agent first saw it
		m.archive.firstWaiting.Store(new(""))
	case "unready":
		m.peers.Ready = false
	case "canceled":
		ended, cancel := context.WithCancel(m.ctx)
		cancel()
		m.ctx = ended
	case "busy": // another file is being archived
		m.pushing.Lock()
	case "trusted":
		m.archive.trusted.Store(true)
	case "answers": // the value is the file at which the archiver fails
		m.server.Failed, m.server.History = archivedName(value), contentOf(pgdata.HistoryFile(m.server.Timeline))
		if m.skips {
			m.server.History = contentOf(archivedName("h2"))
		}
		m.server.Listen(m.t, m.dir)
	case "archiver":
		m.runArchiver(value)
	default:
		m.t.Fatalf("unknown word %s", word)
	}
}

func (m *member) places() map[string]string {
	return map[string]string{
		"wal": m.cfg.WALPath(""), "link": linkPath(m.cfg, ""), "queue": SpoolPath(m.cfg, SpoolQueue), "kept": SpoolPath(m.cfg, SpoolReceived),
		"archive": m.dir + "/archive", "refused": m.dir + "/refused", "aside": SpoolPath(m.cfg) + ".6001/" + SpoolQueue,
	}
}

// archivedName returns "" for a word that names no WAL file.
func archivedName(short string) string {
	var timeline, segment int
	if _, err := fmt.Sscanf(short, "h%d", &timeline); err == nil {
		return pgdata.HistoryFile(events.Timeline(timeline))
	}
	if _, err := fmt.Sscanf(strings.TrimSuffix(short, "p"), "%d.%d", &timeline, &segment); err != nil {
		return ""
	}
	return fmt.Sprintf("%08X%016X", timeline, segment) + map[bool]string{true: ".partial"}[strings.HasSuffix(short, "p")]
}

// shortName is the reverse of archivedName. Other names stay as they are.
func shortName(name string) string {
	if !archivable.MatchString(name) {
		return name
	}
	if pgdata.IsHistory(name) {
		return fmt.Sprint("h", pgdata.ParseTimelineHex(name[:8]))
	}
	segment, _ := strconv.ParseInt(name[8:24], 16, 64)
	return fmt.Sprintf("%d.%d%s", pgdata.ParseTimelineHex(name[:8]), segment, strings.Replace(name[24:], ".partial", "p", 1))
}

// put writes a WAL file to its places. After a place, * means another file's content, / half of its own, and _ none.
func (m *member) put(short, places string) bool {
	name := archivedName(short)
	if name == "" {
		return false
	}
	for place := range strings.SplitSeq(places, "+") {
		content := contentOf(name)
		switch {
		case strings.HasSuffix(place, "*") && pgdata.IsHistory(name):
			content = strings.ReplaceAll(content, "50\t", "58\t")
		case strings.HasSuffix(place, "*"):
			content = contentOf(archivedName("1.99"))
		case strings.HasSuffix(place, "_"):
			content = ""
		case strings.HasSuffix(place, "/"):
			content = content[:len(content)/2]
		}
		switch place = strings.TrimRight(place, "*/_"); {
		case place == "ready", place == "done":
			m.write(statusPath(m.cfg, name, "."+place), "")
			m.write(m.cfg.WALPath(name), content)
		case place == "link" && disk.Exists(m.cfg.WALPath(name)):
			m.must(errors.Join(os.MkdirAll(linkPath(m.cfg, ""), 0o700), os.Link(m.cfg.WALPath(name), linkPath(m.cfg, name))))
		default:
			m.write(filepath.Join(m.places()[place], name), content)
		}
	}
	return true
}

// contentOf returns a history file, or the beginning of a segment: its header and a shutdown checkpoint.
func contentOf(name string) string {
	timeline := pgdata.ParseTimelineHex(name[:8])
	if pgdata.IsHistory(name) {
		return strings.Join([]string{"1\t0/5000050\tx\n", "2\t0/8000050\tx\n", "3\t0/B000050\tx\n"}[:min(timeline-1, 3)], "")
	}
	start, _ := pgdata.SegmentStart(name[:24], segmentSize)
	return fakepg.Segment(timeline, events.LSN(start))
}

// writeControl writes the control file, whose checkpoint is at the beginning of segment 7, and what pg_controldata says of it.
func (m *member) writeControl() {
	c, b, order := m.control, make([]byte, 260), binary.NativeEndian
	for at, value := range map[int]uint32{8: 1300, 16: 1, 32: 7*segmentSize + 40, 48: uint32(c.CheckpointTL), 224: 8192, 228: segmentSize} {
		order.PutUint32(b[at:], value)
	}
	order.PutUint64(b[208:], math.Float64bits(1234567))
	order.PutUint32(b[256:], crc32.Checksum(b[:256], crc32.MakeTable(crc32.Castagnoli)))
	m.write(m.cfg.DataPath(LiveControl), string(b))
	c.CheckpointLSN = 7*segmentSize + 40
	fakepg.Controldata(m.t, m.dir, c)
}

// files returns the places of each file.
func (m *member) files() map[string][]string {
	found := map[string][]string{}
	for _, place := range []string{"wal", "link", "queue", "kept", "archive", "aside"} {
		entries, _ := os.ReadDir(m.places()[place]) // it may be damaged
		for _, e := range entries {
			if !e.Type().IsRegular() {
				continue
			}
			path, at := filepath.Join(m.places()[place], e.Name()), place
			if content, _ := os.ReadFile(path); archivable.MatchString(e.Name()) && !bytes.Equal(content, []byte(contentOf(e.Name()))) {
				at += "*"
			}
			if place == "queue" && disk.SameFile(path, m.cfg.WALPath(e.Name())) {
				at += "(shared)"
			}
			found[shortName(e.Name())] = append(found[shortName(e.Name())], at)
		}
	}
	marks, _ := os.ReadDir(m.cfg.WALPath("archive_status"))
	for _, e := range marks {
		status := filepath.Ext(e.Name())
		short := shortName(strings.TrimSuffix(e.Name(), status))
		switch places := found[short]; {
		case e.IsDir():
		case len(places) > 0 && strings.HasPrefix(places[0], "wal"):
			places[0] = status[1:] + places[0][3:]
		default:
			found[short] = append(places, "mark"+status)
		}
	}
	return found
}

func whose(cluster string) string { return strings.Replace(cluster, system, "own", 1) }

// facts leaves out what is zero.
func (m *member) facts() map[string]string {
	var l archiveLedger
	var g archiveGap
	_, _ = readSpooled(m.cfg, spoolLedger, &l), readSpooled(m.cfg, spoolGap, &g) // they may be damaged
	conf, _ := os.ReadFile(SpoolPath(m.cfg, spoolConf))
	calls, _ := os.ReadFile(m.dir + "/calls")
	var called []string
	for name := range strings.FieldsSeq(string(calls)) {
		called = append(called, shortName(name))
	}
	segments := func(at events.LSN) float64 { return float64(at) / segmentSize }
	all := map[string]any{
		"cluster": whose(l.Cluster), "led": uint32(l.Led), "saved": l.Saved, "linked": l.Linked, "untracked": l.Untracked,
		"last":       shortName(l.Last),
		"lastQueued": shortName(l.LastQueued), "calls": strings.Join(called, ","), "reload": m.reloaded,
		"failure": m.archive.failure.Load() != nil,
	}
	if l.Known != (events.Archived{}) {
		all["known"] = fmt.Sprintf("%d:%v-%v", l.Known.Timeline, segments(l.Known.From), segments(l.Known.To))
	}
	if g.To != 0 {
		all["gap"] = fmt.Sprintf("%v-%v", segments(g.From), segments(g.To))
	}
	if strings.Contains(string(conf), "wal_recycle = off") {
		all["recycling"] = "off"
	}
	facts := map[string]string{}
	for name, value := range all {
		facts[name] = fmt.Sprint(value)
	}
	for name, places := range m.files() {
		facts[name] = strings.Join(places, "+")
	}
	maps.DeleteFunc(facts, func(_, value string) bool { return value == "" || value == "0" || value == "false" })
	return facts
}

// runArchiver stands for PostgreSQL's archiver. One that "works" archives the files that are marked as ready. Otherwise a checkpoint
// removes their marks.
func (m *member) runArchiver(how string) {
	ended := make(chan struct{})
	m.t.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for ; m.t.Context().Err() == nil; <-tick.C {
			ready, _ := ReadyFiles(m.cfg)
			for _, name := range ready {
				if how == "works" && disk.CopyFile(m.cfg.WALPath(name), m.dir+"/archive/"+name) == nil {
					_ = markDone(m.cfg, name) // else the test fails
				} else {
					_ = os.Remove(statusPath(m.cfg, name, statusReady))
				}
			}
		}
	}()
}
