package backups

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func good(ago time.Duration) health.BackupRecord {
	return health.BackupRecord{Good: health.BackupRun{Ended: time.Now().Add(-ago).UTC(), Member: "a"}}
}

// viewOf has a cluster, and the record unless its version is 0.
func viewOf(version events.Revision, r health.BackupRecord) dcs.View {
	v := dcs.View{KVs: []dcs.KV{{Key: dcs.KeyInitialize, Value: []byte("7000000000000000001"), Version: 1}}}
	value, _ := json.Marshal(r)
	if version != 0 {
		v.KVs = append(v.KVs, dcs.KV{Key: Key, Value: value, Version: version})
	}
	return v
}

// started is a tracker after one pass over its files, as in an agent that has just seen the view.
func started(t *testing.T, dir string, maxAge time.Duration, v dcs.View) *Tracker {
	t.Helper()
	tracker := NewTracker(dir, slog.New(slog.DiscardHandler))
	tracker.Expect(maxAge, 0)
	tracker.Observe(v)
	must(t, tracker.sync())
	return tracker
}

func run(t *testing.T, tracker *Tracker) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { tracker.Run(ctx) })
	return func() { cancel(); running.Wait() }
}

func TestTheRecordAndTheGraceOutliveTheAgentAndTheStore(t *testing.T) {
	dir, newer := t.TempDir(), good(time.Minute)
	before := started(t, dir, time.Hour, viewOf(5, newer)).Report(true)
	for _, v := range []dcs.View{viewOf(0, newer), viewOf(2, good(time.Hour))} { // an empty store, and an older copy
		after := started(t, dir, time.Hour, v).Report(true)
		if !reflect.DeepEqual(after.BackupRecord, newer) || after.Since.IsZero() || !after.Since.Equal(before.Since) || !after.Current {
			t.Errorf("%+v has become %+v", before, after)
		}
	}
	started(t, dir, 0, viewOf(5, newer))
	if again := started(t, dir, time.Hour, viewOf(5, newer)).Report(false); !again.Since.After(before.Since) || again.Current {
		t.Errorf("backups that were turned off and on again, without the store: %+v", again)
	}
}

func TestWithoutBackupsNothingIsWrittenOrReported(t *testing.T) {
	dir := t.TempDir()
	report := started(t, dir, 0, viewOf(0, health.BackupRecord{})).Report(true)
	if files, _ := os.ReadDir(dir); report != nil || len(files) > 0 {
		t.Errorf("%+v, %v", report, files)
	}
}

func TestTheGraceBeginsWithTheCluster(t *testing.T) {
	if r := started(t, t.TempDir(), time.Hour, dcs.View{}).Report(true); !r.Since.IsZero() {
		t.Errorf("%+v", r)
	}
}

func TestAViewWithoutNewsWakesNobody(t *testing.T) {
	r := good(time.Minute)
	tracker := started(t, t.TempDir(), time.Hour, viewOf(5, r))
	<-tracker.wake
	tracker.Expect(time.Hour, 0)
	tracker.Observe(viewOf(5, r))
	if len(tracker.wake) > 0 {
		t.Error("it was woken")
	}
	tracker.Observe(viewOf(6, good(0)))
	if len(tracker.wake) == 0 {
		t.Error("a new backup is not saved")
	}
}

func TestAResultThatMissedTheStoreIsReportedAndDamageIsReplaced(t *testing.T) {
	dir, r := t.TempDir(), good(time.Minute)
	tracker := started(t, dir, time.Hour, viewOf(0, r))
	for _, name := range []string{madeFile, seenFile} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("{"), 0o600))
	}
	defer run(t, tracker)()
	must(t, Save(dir, r))
	for deadline := time.Now().Add(time.Minute); ; {
		got := tracker.Report(false)
		if seen, _ := read(dir, seenFile); reflect.DeepEqual(got.BackupRecord, r) && reflect.DeepEqual(seen.BackupRecord, r) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%+v", got)
		}
	}
}

func TestADiskThatHangsStopsNeitherReportsNorTheAgent(t *testing.T) {
	dir, r := t.TempDir(), good(time.Minute)
	tracker := started(t, dir, time.Hour, viewOf(0, r))
	path := filepath.Join(dir, madeFile)
	must(t, syscall.Mkfifo(path, 0o600))
	stop := run(t, tracker)
	pipe, err := os.OpenFile(path, os.O_WRONLY, 0) // this returns when the tracker has opened it
	must(t, err)
	defer pipe.Close()
	must(t, os.RemoveAll(dir)) // the abandoned pass must write nothing when the test ends
	tracker.Observe(viewOf(5, r))
	if got := tracker.Report(true); !reflect.DeepEqual(got.BackupRecord, r) {
		t.Errorf("%+v", got)
	}
	stop()
}
