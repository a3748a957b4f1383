package inspect

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/explain/story"
)

func journalGroup(a *session.App) *cobra.Command {
	cmd := cmdline.Group(&cobra.Command{
		Use:   "journal COMMAND",
		Short: "Read, check and replay an agent's journal",
		Long: "Read, check and replay the journal in which an agent on this host records every event and decision. The\n" +
			"journal's directory comes from --dir or from the configuration file. The agent may be running.",
	})
	cmdline.FileFlag(a, cmd)
	cmd.AddCommand(journalShowCommand(a), journalVerifyCommand(a), journalReplayCommand(a))
	return cmd
}

// journalDirFlags adds --dir and -c, and returns a function that finds the journal's directory.
func journalDirFlags(a *session.App, cmd *cobra.Command) func() (string, error) {
	cmdline.FileFlag(a, cmd)
	return journalDirFlag(a, cmd)
}

// journalDirFlag is journalDirFlags without -c.
func journalDirFlag(a *session.App, cmd *cobra.Command) func() (string, error) {
	dir := ""
	cmd.Flags().StringVar(&dir, "dir", "", "the journal's `DIRECTORY` (default: regent.journal.dir)")
	return func() (string, error) {
		found := dir
		if found == "" {
			c, err := a.Load()
			if err != nil {
				return "", err
			}
			found = c.Regent.JournalDir
		}
		if found == "" {
			return "", session.Fail("Which journal? Give its directory by --dir, or the agent's configuration file by -c")
		}
		info, err := os.Stat(found)
		switch {
		case err != nil:
			return "", session.Fail("The journal's directory %s can't be read: %v", found, reasonOf(err))
		case !info.IsDir():
			return "", session.Fail("%s is not a directory", found)
		}
		return found, nil
	}
}

// reasonOf returns the system's error without the path, which the message already has.
func reasonOf(err error) error {
	if path, ok := errors.AsType[*os.PathError](err); ok {
		return path.Err
	}
	return err
}

// showOptions are the options of journal show.
type showOptions struct {
	all          bool
	last         int
	since, until string
	format       string
	steps        bool
	secrets      *scrub.Scrubber // of the configuration file
}

func journalShowCommand(a *session.App) *cobra.Command {
	o := showOptions{format: "pretty"}
	cmd := &cobra.Command{
		Use:   "show [OPTIONS]",
		Short: "Show the journal, one event a line",
		Long: "Show the journal, one event a line: the time, the record's number and what happened. After => come the phase,\n" +
			"the reason, and the actions in brackets. A series of events that changed nothing is shown as one line, unless\n" +
			"you give --all.",
		Args: cmdline.NoArgs,
	}
	f := cmd.Flags()
	f.BoolVarP(&o.all, "all", "a", false, "leave nothing out")
	f.IntVarP(&o.last, "last", "n", 0, "only the last `N` lines")
	f.StringVar(&o.since, "since", "", "from this `TIME` on: 2026-11-23 03:22:35, 03:22, RFC 3339, or 10m for ten minutes ago")
	f.StringVar(&o.until, "until", "", "up to this `TIME`")
	cmdline.FormatFlag(cmd, &o.format, "output format: pretty, or json (one object a line)", "pretty", "json")
	f.BoolVar(&o.steps, "steps", false, "show the steps of upgrades and restores instead")
	dir := journalDirFlags(a, cmd)
	cmd.RunE = cmdline.Run(a, func(ctx context.Context, _ []string) error {
		path, err := dir()
		if err != nil {
			return err
		}
		o.secrets = secretsOf(a)
		return showJournal(ctx, a, path, o)
	})
	return cmd
}

func showJournal(ctx context.Context, a *session.App, dir string, o showOptions) error {
	since, until := time.Time{}, time.Time{}
	for _, t := range []struct {
		text string
		into *time.Time
	}{{o.since, &since}, {o.until, &until}} {
		if t.text != "" {
			at, err := parseTime(t.text, a.Env.Now())
			if err != nil {
				return err
			}
			*t.into = at
		}
	}
	if o.steps {
		return showSteps(a, dir, o, since, until)
	}
	// Read more and more segments until there are enough lines. The first line of a partial read may lack its context.
	for older := 0; ; older = 4*older + 1 {
		places, err := journal.Newest(dir, older)
		zone := a.Env.Now().Location()
		chapters, whole := story.ReadPlaces(places, zone), err != nil || o.last <= 0 || len(places) <= older
		if whole {
			chapters = story.Read(dir, zone)
		}
		out := lastLines{app: a, max: o.last}
		if err := o.lines(ctx, chapters, since, until, &out); err != nil {
			return fmt.Errorf("read journal %s: %w", dir, err)
		}
		if whole || out.count > o.last+1 {
			out.end()
			return nil
		}
	}
}

func (o showOptions) lines(ctx context.Context, chapters iter.Seq2[story.Chapter, error], since, until time.Time, out *lastLines) error {
	var digest story.Digest
	for c, err := range chapters {
		switch {
		case err != nil:
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case c.Note == "" && (c.Wall.Before(since) || !until.IsZero() && c.From.After(until)):
			continue
		}
		c.Event, c.Journaled, c.Quiet = scrub.Messages(o.secrets, c.Event), scrub.Messages(o.secrets, c.Journaled), scrub.Messages(o.secrets,
			c.Quiet)
		tell, idle := digest.Take(c)
		switch {
		case o.format == "json":
			out.add(chapterJSON(c).JSON())
		case o.all:
			out.add(c.Line())
		case tell:
			out.addIdle(idle)
			out.add(c.Line())
		}
	}
	if o.format != "json" && !o.all {
		out.addIdle(digest.End())
	}
	return nil
}

// lastLines prints lines at once, or keeps the last ones until the end.
type lastLines struct {
	app   *session.App
	max   int // 0: all
	kept  []string
	count int
}

func (l *lastLines) add(line string) {
	if l.max <= 0 {
		l.app.Println(line)
		return
	}
	l.kept = append(l.kept, line)
	l.count++
	if len(l.kept) > 2*l.max {
		l.kept = append([]string(nil), l.kept[len(l.kept)-l.max:]...)
	}
}

func (l *lastLines) addIdle(idle *story.Idle) {
	if idle != nil {
		l.add(idle.Line())
	}
}

func (l *lastLines) end() {
	for _, line := range l.kept[max(0, len(l.kept)-max(l.max, 0)):] {
		l.app.Println(line)
	}
}

func chapterJSON(c story.Chapter) pyjson.Value {
	v := pyjson.Object()
	if c.Note != "" {
		v.Set("note", pyjson.String(c.Note))
		return v
	}
	v.Set("seq", pyjson.Uint(c.Seq))
	v.Set("time", pyjson.String(c.Wall.UTC().Format(time.RFC3339Nano)))
	v.Set("event", pyjson.String(c.Kind))
	if q := c.Quiet; q != nil {
		v.Set("since", pyjson.String(c.From.UTC().Format(time.RFC3339Nano)))
		v.Set("count", pyjson.Uint(q.Count))
	}
	if c.Event != nil {
		v.Set("fact", pyjson.String(story.Sentence(c.Event)))
	}
	j := c.Journaled
	if j == nil {
		return v
	}
	v.Set("from", pyjson.String(string(j.From)))
	v.Set("to", pyjson.String(string(j.To)))
	v.SetText("trigger", string(j.Trigger))
	v.Set("rule", pyjson.String(j.Rule))
	v.Set("reason", pyjson.String(j.Text))
	v.Set("actions", pyjson.Strings(j.Actions))
	setUpkeep(&v, j.Upkeep)
	return v
}

func journalVerifyCommand(a *session.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [OPTIONS]",
		Short: "Check the journal's checksums, numbering and snapshots",
		Long:  "Check that no record is damaged or missing. Gaps that the agent has marked are listed, and are not an error.",
		Args:  cmdline.NoArgs,
	}
	dir := journalDirFlags(a, cmd)
	cmd.RunE = cmdline.Run(a, func(context.Context, []string) error {
		path, err := dir()
		if err != nil {
			return err
		}
		if err := verifyJournal(a, path, ""); err != nil {
			return err
		}
		return verifySteps(a, path)
	})
	return cmd
}

func verifyJournal(a *session.App, dir, heading string) error {
	r, err := journal.Verify(dir)
	if err != nil {
		return fmt.Errorf("verify journal %s: %w", dir, err)
	}
	a.Printf("%s", heading)
	t := session.Table{Header: []string{"Segment", "Epoch", "First", "Last", "Records", "Bytes", "Remark"}, Right: []bool{
		false, true, true, true, true, true, false,
	}}
	for _, s := range r.Segments {
		t.Rows = append(t.Rows, []string{
			s.Name, fmt.Sprint(s.Epoch), fmt.Sprint(s.FirstSeq), fmt.Sprint(s.LastSeq), fmt.Sprint(s.Records), fmt.Sprint(s.Bytes), s.Problem,
		})
	}
	if len(t.Rows) > 0 {
		a.Printf("%s", t)
	}
	for _, g := range r.Gaps {
		a.Printf("gap before epoch %d: %s\n", g.Epoch, gapText(g.Gap))
	}
	for _, p := range r.Problems {
		a.Println("problem: " + p)
	}
	if !r.OK() {
		return session.Fail("The journal in %s is damaged: %d problem%s", dir, len(r.Problems), story.Plural(len(r.Problems)))
	}
	a.Printf("The journal is sound: %d segment%s, %d marked gap%s.\n", len(r.Segments), story.Plural(len(r.Segments)), len(r.Gaps),
		story.Plural(len(r.Gaps)))
	return nil
}

func gapText(g journal.Gap) string {
	if g.From == 0 && g.To == 0 {
		return g.Reason
	}
	return fmt.Sprintf("records %d to %d are missing: %s", g.From, g.To, g.Reason)
}

func journalReplayCommand(a *session.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay [OPTIONS]",
		Short: "Recompute every decision, and fail on the first that differs",
		Long: "Run the journal's events through the state machine again, and compare each decision with the recorded one. The\n" +
			"output names each build of Regent that wrote to the journal. Decisions of other builds, which may have had\n" +
			"other rules or transitions, are counted but not compared.",
		Args: cmdline.NoArgs,
	}
	dir := journalDirFlags(a, cmd)
	every := cmd.Flags().Bool("any", false, "also compare the decisions of other builds")
	cmd.RunE = cmdline.Run(a, func(context.Context, []string) error {
		path, err := dir()
		if err != nil {
			return err
		}
		program, err := replay.BinaryHash()
		if err != nil {
			return err
		}
		if *every {
			program = replay.AnyProgram
		}
		r, err := replay.Check(path, program)
		printBinaries(a, r.Programs, program)
		if err != nil {
			return fmt.Errorf("replay journal %s: %w", path, err)
		}
		a.Printf("%d facts replayed, %d decisions compared and equal, up to record %d", r.Facts, r.Compared, r.LastSeq)
		var also []string
		if r.Quiet > 0 {
			also = append(also, fmt.Sprintf("%d quiet stretch%s put in place", r.Quiet, map[bool]string{true: "", false: "es"}[r.Quiet == 1]))
		}
		if r.Uncounted > 0 {
			also = append(also, fmt.Sprintf("%d decisions not compared (of another build, under another table than %s, or after a gap)",
				r.Uncounted, fsm.TableHash()))
		}
		if r.Gaps > 0 {
			also = append(also, fmt.Sprintf("%d gap%s", r.Gaps, story.Plural(r.Gaps)))
		}
		a.Println(strings.Join(append([]string{""}, also...), "; ") + ".")
		return replaySteps(a, path, program)
	})
	return cmd
}

// printBinaries lists the binaries that wrote the journal, unless only this one did.
func printBinaries(a *session.App, list []replay.Program, mine string) {
	if len(list) == 1 && list[0].Compared {
		return
	}
	for _, p := range list {
		what := "compared"
		switch {
		case p.Compared:
		case mine != replay.AnyProgram && p.Binary != mine:
			what = "not compared, because it is another build (--any compares it)"
		default:
			what = "not compared, because it had another transition table"
		}
		a.Printf("from record %d on, written by build %s: %s\n", p.From, p.Binary, what)
	}
}
