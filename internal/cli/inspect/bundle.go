package inspect

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/explain/replay"
)

func supportBundleCommand(a *session.App) *cobra.Command {
	var q inquiry
	var output string
	cmd := &cobra.Command{
		Use:   "support-bundle [OPTIONS]",
		Short: "Collect the files for a bug report, with secrets hidden",
		Long: "Create an archive for a bug report. It has the incident report, the keys in the DCS, and each member's state,\n" +
			"decisions and metrics. From this host it also has the configuration, the journal, and the ends of the agent's\n" +
			"and the keeper's logs. So run it on the host that had the problem.\n\n" +
			"Passwords, tokens and your own commands are replaced by ***. Names, addresses and paths are not. PostgreSQL's\n" +
			"log is left out, because it may contain your data.",
		Example: "  regent support-bundle --since 2h",
		Args:    cmdline.NoArgs,
	}
	cmd.Flags().StringVar(&q.since, "since", "24h", "from this `TIME` on: 2026-11-23 03:22:35, 03:22, RFC 3339, or 10m for ten minutes ago")
	cmd.Flags().StringVarP(&output, "output", "o", "", "write to this new `FILE`; by default regent-support-TIME.tar.gz")
	cmdline.TargetFlags(a, cmd)
	cmd.RunE = cmdline.Run(a, func(ctx context.Context, _ []string) error {
		since, err := parseTime(q.since, a.Env.Now())
		if err != nil {
			return err
		}
		w, err := findSources(ctx, a, "")
		if err != nil {
			return err
		}
		var b bundle
		b.collect(ctx, w, q, since)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if output == "" {
			output = "regent-support-" + a.Env.Now().Format("20060102-150405") + ".tar.gz"
		}
		if err := b.write(output, a.Env.Now()); err != nil {
			return session.Fail("%s can't be written: %v", output, reasonOf(err))
		}
		a.Printf("%sThe bundle is in %s. Look through it before you pass it on.\n", b.clean.Text(b.missing), output)
		return nil
	})
	return cmd
}

// bundle is a set of files with their secrets removed. A missing part is not an error, because a bundle is made when
// things are broken.
type bundle struct {
	clean    scrub.Scrubber
	names    []string
	contents [][]byte
	missing  string
}

func (b *bundle) add(name string, content []byte, err error) {
	b.addClean(name, b.clean.Document(content), err)
}

func (b *bundle) addClean(name string, content []byte, err error) {
	if err != nil {
		b.missing += fmt.Sprintf("Without %s: %v\n", name, err)
		return
	}
	b.names, b.contents = append(b.names, name), append(b.contents, content)
}

// collect gathers the files. It begins with the settings, so that their secrets are removed from everything that
// follows.
func (b *bundle) collect(ctx context.Context, w *sources, q inquiry, since time.Time) {
	w.cfg.Teach(&b.clean)
	b.clean.Study(w.view.Config.Raw)
	b.add("config.json", w.cfg.Shown(), nil)
	view, err := json.Marshal(w.view)
	b.add("store.json", view, errors.Join(w.noView, err))
	records, err := b.records(w.cfg.Regent.JournalDir, since)
	b.addClean("journal.jsonl", records, err)
	if steps, err := b.records(replay.StepsDir(w.cfg.Regent.JournalDir), since); err == nil { // most clusters have none
		b.addClean("journal-steps.jsonl", steps, nil)
	}
	for _, m := range w.members {
		for _, name := range []string{"patroni.json", "why.json", "metrics.txt"} {
			answer, err := w.get(ctx, m, strings.TrimSuffix(name, filepath.Ext(name)), "")
			b.add("members/"+url.PathEscape(string(m.Name))+"-"+name, answer, err)
			if err != nil {
				break
			}
		}
	}
	report, err := w.report(ctx, q)
	b.add("incident.md", []byte(report.Markdown()), err)
	for _, log := range [][2]string{{w.cfg.Regent.RunDir, "keeper.log"}, {w.cfg.Log.Dir, logging.FileName}} {
		if log[0] != "" {
			end, err := endOf(filepath.Join(log[0], log[1]))
			b.add(log[1], end, err)
		}
	}
	kernel, _ := os.ReadFile("/proc/version") // not everywhere
	b.add("about.txt", fmt.Appendf(nil, "regent %s, %s, %s, %d processors\n%s%s",
		w.app.Env.Version, runtime.Version(), runtime.GOARCH, runtime.NumCPU(), kernel, b.missing), nil)
}

// records returns the journal's records, one per line, from the last snapshot before since. The journal's files are not
// copied, because they contain the dynamic configuration with its secrets.
func (b *bundle) records(dir string, since time.Time) (out []byte, err error) {
	places, err := journal.Find(dir, since.UnixNano(), 0)
	if err != nil || len(places) == 0 {
		return nil, errors.Join(errors.New("this host has none"), err)
	}
	for e, unread := range journal.ReadFrom(dir, places[0].Seq+1) {
		line, err := json.Marshal(map[string]any{
			"seq": e.Seq, "epoch": e.Epoch, "at": e.At, "wall": e.Wall, "kind": e.Kind, "payload": e.Payload,
		})
		if err = errors.Join(unread, err); err != nil {
			b.addClean("a part of the journal", nil, err)
			continue
		}
		out = append(out, b.clean.Document(line)...)
	}
	return out, nil
}

// endOf returns the complete lines in a file's last few megabytes.
func endOf(path string) ([]byte, error) {
	const most = 2 << 20
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, shorter := f.Seek(-most, io.SeekEnd)
	end, err := io.ReadAll(io.LimitReader(f, most))
	if shorter == nil {
		end = end[slices.Index(end, '\n')+1:]
	}
	return end[:bytes.LastIndexByte(end, '\n')+1], err
}

func (b *bundle) write(path string, now time.Time) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	zipped := gzip.NewWriter(f)
	packed := tar.NewWriter(zipped)
	for i := 0; i < len(b.names) && err == nil; i++ {
		err = packed.WriteHeader(&tar.Header{
			Name: "regent-support/" + b.names[i], Mode: 0o600, Size: int64(len(b.contents[i])), ModTime: now.Truncate(time.Second),
		})
		if err == nil {
			_, err = packed.Write(b.contents[i])
		}
	}
	if err = errors.Join(err, packed.Close(), zipped.Close(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
