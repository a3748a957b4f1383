package pgmgr

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func deletes(w Warrant) func(*host) error {
	return func(h *host) error { return h.Delete(h.t.Context(), "delete", w) }
}

func TestWithoutAWarrantOnlyLeftoversAreDeleted(t *testing.T) {
	playFates(t, deletes(Warrant{}), []fate{
		{"a cluster", aCluster, "! isn't empty"},
		{"nothing", "marker=rewind alive", ""},
		{"no directory", "no=data", ""},
		{"what can't be read", "no=data data", "! read data directory"},
		{"a part of a copy", "marker=clone data/pg_wal/1", "-data"},
		{"with the tablespaces that were empty before", "marker=clone data/pg_wal/1 ts2/PG_15_1/1 ts/PG_15_1/1", "-data -ts2"},
		{"other files in its place", "marker=clone data/photos", "marked=clone ! isn't empty"},
		{"nothing while a tool may write", "marker=clone data/pg_wal/1 run/work.lock>none/lock",
			"marked=clone ! work lock"},
		{"half-rewound data", aCluster + "marker=rewind", "marked=rewind ! isn't empty"},
		{"a replica method's files", aCluster + "marker=replica-method", "-data"},
		{"those that are no cluster's too", "data/base.tar marker=replica-method", "-data"},
		{"a bootstrap method's files", aCluster + "data.failed/older marker=custom-bootstrap", "data>data.failed -data.failed"},
		{"its finished cluster", aCluster + "marker=custom-bootstrap whole", "-data"},
		{"beside a server", "marker=clone data/pg_wal/1 alive", "marked=clone ! is running"},
		{"or one that the keeper doesn't know", "marker=clone data/pg_wal/1 server=data", "marked=clone ! unknown to the keeper"},
		{"or without an answer of the keeper", "marker=clone data/pg_wal/1 silent", "marked=clone ! keeper unavailable"},
		{"but beside a shell", "marker=clone data/pg_wal/1 process=data", "-data"},
	})
}

func TestASettingDeletesOnlyTheDataInWhichItsCauseIsFound(t *testing.T) {
	confirmed := func(check func(*host) error) func(*host) error {
		return func(h *host) error {
			return deletes(Warrant{Confirm: func(context.Context) error { return check(h) }})(h)
		}
	}
	playFates(t, confirmed(func(*host) error { return nil }), []fate{{"it is found", aCluster, "-data"}})
	playFates(t, confirmed(func(*host) error { return errors.New("it follows") }), []fate{{"it is not", aCluster, "! it follows"}})
	playFates(t, confirmed(func(h *host) error {
		control := h.cfg.DataPath(LiveControl)
		return errors.Join(disk.CopyFile(control, control+".new"), os.Rename(control+".new", control))
	}), []fate{{"a backup is restored meanwhile", aCluster, "! was replaced"}})
	playFates(t, func(h *host) error { return h.mayDelete(t.Context(), "check", Warrant{}) }, []fate{
		{"an empty directory needs no cause", "", ""},
		{"an unreadable one is not empty", "no=data data", "! read data directory"},
	})
}

func TestWhatAnOperatorsRequestDeletes(t *testing.T) {
	const ran = aCluster + "ran=data "
	playFates(t, deletes(Warrant{Requested: true}), []fate{
		{"a cluster", ran + "beside/file", "-data"},
		{"the rest of one", "data/pg_xact/0000 data/photos", "-data"},
		{"half-rewound data", aCluster + "marker=rewind", "-data"},
		{"files that may not be a method's", aCluster + "marker=custom-bootstrap whole data/more", "-data"},
		{"the same during a restore", aCluster + "marker=custom-bootstrap restore no=data/global data/global/pg_control.new", "-data"},
		{"no other files", "data/photos marker=rewind", "data>data.found"},
		{"whatever their directories are called", "data/base/photos data/global/photos data/pg_wal/photos", "data>data.found"},
		{"which are copied from a volume", "data/photos/1 data/link>beside mount=data", "data>data.found"},
		{"or to the run directory", "data/photos mount=data mount=run readonly=.", "data>run/found"},
		{"or stay", "data/photos mount=data readonly=.", "! read-only"},
		{"also without room for them", "data/photos big=data/big mount=data small=run readonly=.", "! can't be renamed"},
		{"a cluster needs no room", aCluster + "big=data/big mount=data small=run readonly=.", "-data"},
		{"nothing goes if they can't be moved", "data/photos mount=data mount=run marker=rewind readonly=. readonly=run",
			"marked=rewind ! read-only"},
		{"nor if the removal can't begin", ran + tablespace + "failing=rename", "! begin the removal"},
		{"or is not on disk", ran + tablespace + "failing=fsync", "data/global/pg_control>data/regent.removed ! input/output"},
		{"a tablespace that stays keeps the marker", ran + tablespace + "failing=unlink",
			"marked=remove data/global/pg_control>data/regent.removed ! empty the tablespace"},
		{"without tablespaces no binary is needed", ran + "no-binaries", "-data"},
		{"a rename that is not on disk is reported", "data/photos failing=fsync", "data>data.found ! input/output"},
		{"a volume is emptied", aCluster + "mount=data", "-data"},
		{"unless a part can't be", aCluster + "mount=data readonly=data/base", "! mount point"},
		{"elsewhere that part is moved away", "data/base/1/1 data/pg_xact/1 readonly=data/base/1", "data/base>data.found/base -data"},

		{"its tablespace", ran + tablespace, "-data -ts/PG_15_1"},
		{"that of its copy", aCluster + tablespace + "label=data", "-data -ts/PG_15_1"},
		{"that of rewound data", aCluster + tablespace + "rewound", "-data -ts/PG_15_1"},
		{"that of half-rewound data", aCluster + tablespace + "marker=rewind", "-data -ts/PG_15_1"},
		{"not the original's", aCluster + tablespace + "ran=original", "-data"},
		{"nor of a copy of a copy", aCluster + tablespace + "label=original", "-data"},
		{"nor of a backup", aCluster + tablespace + "backup=data", "-data"},
		{"nor of a server without -D", aCluster + tablespace + "data/postmaster.opts", "-data"},
		{"nor what a method has linked", aCluster + tablespace + "marker=replica-method", "-data"},
		{"nor under a damaged marker", aCluster + tablespace + "run/unfinished.json", "-data -run"},
		{"nor under that of other files", aCluster + tablespace + "ts2/PG_15_1/1 marker=rewind no=data/global", "-data"},
		{"nor another server's", ran + tablespace + "other/pg_tblspc/1>ts process=other", "-data"},
		{"a shell is no other server", ran + tablespace + "process=data", "-data -ts/PG_15_1"},
		{"the same behind a link", ran + "data/pg_tblspc/1>link link>ts ts/PG_15_1/1 other/pg_tblspc/1>ts process=other", "-data"},
		{"the version must be known", ran + tablespace + "no-binaries",
			"marked=remove data/global/pg_control>data/regent.removed ! postgres binary"},

		{"its WAL directory", ran + outsideWAL + "wal/lost+found/1 waldir=wal", "-data wal/lost+found>wal/lost+found -wal"},
		{"also initdb's", ran + outsideWAL + "initdb-waldir=wal", "-data -wal"},
		{"also behind a relative link", ran + "data/pg_wal>../wal wal/notes waldir=wal", "-data -wal"},
		{"only WAL, if it may be a copy", aCluster + outsideWAL + "waldir=wal", "-data -wal/" + segment},
		{"or holds the run directory", ran + "data/pg_wal>. waldir=. notes " + segment, "-data"},
		{"or the data directory", ran + "data/pg_wal>run/.. waldir=. notes " + segment, "-data -" + segment},
		{"none that no option names", ran + outsideWAL + "waldir=other label-option=wal", "-data"},
		{"nor one that it doesn't link to", ran + "wal/" + segment + " waldir=wal", "-data"},
		{"but one that it names otherwise", ran + outsideWAL + "link>wal waldir=link", "-data -wal"},
		{"not one beside it", ran + outsideWAL + "other/file waldir=other", "-data"},
		{"nor another server's", ran + outsideWAL + "waldir=wal other/PG_VERSION other/pg_wal>wal process=other", "-data"},
		{"a link alone makes no server", ran + outsideWAL + "waldir=wal other/pg_wal>wal process=other", "-data -wal"},
		{"nor does a server with other WAL", ran + outsideWAL + "waldir=wal other/PG_VERSION process=other process=data", "-data -wal"},
		{"nothing if the WAL can't be deleted", ran + outsideWAL + "waldir=wal readonly=wal", "! can't be emptied"},
		{"a failure there is remembered", aCluster + outsideWAL + "waldir=wal readonly=wal",
			"marked=remove data/global/pg_control>data/regent.removed ! empty the WAL"},
	})
	playFates(t, func(h *host) error { return h.RemoveDataDir(t.Context()) }, []fate{
		{"RemoveDataDir: a cluster", "data/global/pg_control", "-data"},
		{"RemoveDataDir: other files", "data/photos", "! isn't empty"},
	})
}

func TestAnInterruptedRemovalLeavesNothingToStartAndIsCompleted(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for given, sign := range map[string]string{aCluster: "data/global/pg_control", "data/PG_VERSION data/base/1/1": "data/PG_VERSION"} {
		h := newHost(t, given+" ran=data marker=rewind "+tablespace)
		_, err := h.ServerVersion(t.Context())
		h.must(err)
		h.expect(func(h *host) error { return h.wipe(ended, "delete") }, "marked=remove "+sign+">data/regent.removed ! canceled")
		h.must(os.Remove(h.cfg.DataPath(PostmasterOpts))) // now only the marker knows whose the tablespace is
		if !Unfinished(h.cfg.RunDir) {
			t.Error("the removal is not unfinished")
		}
		h.expect(deletes(Warrant{}), "-data -ts/PG_15_1")
	}
	newHost(t, aCluster).expect(func(h *host) error { return h.wipe(ended, "delete") },
		"marked=remove data/global/pg_control>data/regent.removed ! canceled")
	newHost(t, "marker=clone data/pg_wal/1").expect(func(h *host) error { return h.wipe(ended, "delete") }, "marked=clone ! canceled")
}

func TestWhereACopyMayPutItsWAL(t *testing.T) {
	const linked = aCluster + "ran=data data/pg_wal>wal wal/" + segment + " "
	for given, want := range map[string]string{
		aCluster:                                       "",
		linked:                                         "wal",
		linked + "label-option=other":                  "wal",
		linked + "waldir=other":                        "other",
		linked + "wal/notes":                           "",
		linked + "wal/notes waldir=wal":                "wal",
		linked + "wal/lost+found/1 waldir=wal":         "refused",
		"wal/notes waldir=wal":                         "refused",
		"wal waldir=wal/below":                         "refused",
		"waldir=new/wal":                               "new/wal",
		aCluster + "data/pg_wal>wal":                   "",
		aCluster + "ran=data data/pg_wal>./in":         "",
		linked + "o/PG_VERSION o/pg_wal>wal process=o": "",
	} {
		t.Run(given, func(t *testing.T) {
			h := newHost(t, given)
			dir, err := h.walOutside(false)
			if err != nil {
				dir = "refused"
			}
			if dir = strings.TrimPrefix(dir, h.root+"/"); dir != want {
				t.Errorf("%q, want %q: %v", dir, want, err)
			}
		})
	}
	// An earlier attempt has noted the link. That is about this data only while its copy is unfinished.
	for _, c := range []struct {
		given        string
		empty, noted bool
	}{
		{"", true, true}, {"marker=clone data/pg_wal/1", false, true}, {aCluster, false, false}, {aCluster + "marker=rewind", false, false},
		{linked, true, false},
	} {
		h := newHost(t, c.given)
		h.noteWALLink(h.root + "/noted")
		h.noteWALLink("")
		h.set("waldir=named")
		h.noteWALLink(h.root + "/named")
		h.cfg.Basebackup = nil
		if dir, err := h.walOutside(c.empty); err != nil || (dir == h.root+"/noted") != c.noted {
			t.Errorf("%+v: %q, %v", c, dir, err)
		}
	}
}

func TestACopyNeedsTablespacesThatHoldOnlyThisMembersFiles(t *testing.T) {
	const own = aCluster + "ran=data data/pg_tblspc/1>ts ts/PG_15_1/1 "
	for given, want := range map[string]string{
		"no-binaries":                  "",
		own:                            "ts",
		own + "ts/PG_14_1/1":           "holds PG_14_1",
		own + "ran=original":           "holds PG_15_1",
		own + "no-binaries":            "postgres binary",
		"data/pg_tblspc/1>ts":          "ts",
		"data/pg_tblspc/1>ts/below ts": "can't be filled",
		"ts/1 no=ts/1 data/pg_tblspc/1>ts readonly=ts":      "can't be filled",
		"data/pg_tblspc/1>./ts":                             "",
		"no=data real/1 data>real data/pg_tblspc/1>data/ts": "inside the data",
		"data/pg_tblspc/1>data/ts":                          "inside the data",
		"data/pg_tblspc/1>l/pg_tblspc l>data":               "inside the data",
	} {
		t.Run(given, func(t *testing.T) {
			h := newHost(t, given)
			locations, err := h.roomForTablespaces(t.Context(), h.cfg, events.Upstream{Host: h.root, Port: 1}) // nothing listens there
			got := strings.TrimPrefix(strings.Join(locations, " "), h.root+"/")
			if err != nil && (len(want) < 3 || !strings.Contains(err.Error(), want)) || err == nil && got != want {
				t.Errorf("%q, %v; want %q", got, err, want)
			}
		})
	}
}

func TestWhatAFailedBootstrapMayRename(t *testing.T) {
	renames := func(k Marker) func(*host) error { return func(h *host) error { return h.renameFailed("bootstrap", k) } }
	const moved, ownWAL, ownTablespace = "data>data.failed ", "data/pg_wal>wal wal/" + segment + " ", "data/pg_tblspc/1>ts ts/PG_15_1/1 "
	playFates(t, renames(Marker{Served: true}), []fate{
		{"what it has filled", aCluster + ownWAL + ownTablespace + "ts.failed-1/older",
			moved + "wal>wal.failed-pg_wal ts>ts.failed-1 -ts.failed-1"},
		{"not a place in the data directory", "data/pg_tblspc/1>data/ts data/ts/PG_15_1/1", moved},
		{"nor one around it", "no=data ts/PG_15_1/1 data>ts/PG_15_1 data/pg_tblspc/1>ts", "ts/PG_15_1>ts/PG_15_1.failed"},
		{"nor the run directory", "no=run ts/PG_15_1/1 run>ts/PG_15_1 data/pg_tblspc/1>ts", moved},
		{"nor other files", "data/pg_tblspc/1>ts ts/photos", moved},
		{"nor an empty place", "data/pg_wal>wal wal/1 no=wal/1 wal.failed-pg_wal/older", moved},
		{"nor another server's", ownTablespace + "other/pg_tblspc/1>ts process=other", moved},
		{"nothing if the older one can't be deleted", aCluster + ownWAL + "data.failed/older readonly=data.failed", "! cannot rename"},
		{"nor if it can't be moved", aCluster + "mount=data mount=run readonly=. readonly=run", "! cannot rename"},
		{"a rename that is not on disk is reported", aCluster + "failing=fsync", moved + "! cannot rename"},
		{"the same outside", ownWAL + "wal.failed-pg_wal/older readonly=wal.failed-pg_wal", moved},
	})
	playFates(t, renames(Marker{Served: true, Restore: true}), []fate{{"a restore's rollback needs them", ownWAL + ownTablespace, moved}})
}

func TestAMarkerAppliesOnlyToItsOwnDirectoryAndFiles(t *testing.T) {
	for given, want := range map[string]string{
		aCluster:                                        "",
		aCluster + "run/unfinished.json":                "rewind unread unfinished",
		aCluster + "marker=rewind":                      "rewind unfinished",
		aCluster + "marker=recovery":                    "recovery unfinished",
		"marker=clone data/photos":                      "clone foreign unfinished",
		"marker=clone data/pg_wal/1":                    "clone disposable unfinished",
		"marker=clone backup=x " + aCluster:             "",
		"marker=bootstrap whole data/photos":            "unfinished",
		"marker=bootstrap whole data/base/1":            "bootstrap disposable unfinished",
		"marker=clone no=data data":                     "clone foreign unfinished",
		aCluster + "marker=rewind no=data/global":       "rewind foreign unfinished",
		"marker=clone backup=x " + aCluster + "restore": "clone foreign unfinished",
		"marker=rewind data/photos":                     "rewind foreign unfinished",
		"marker=replica-method data/base.tar":           "replica method foreign unfinished",
	} {
		h := newHost(t, given)
		k, marked := h.Marked()
		got := k.Verb + map[bool]string{true: " unread"}[k.Unread != ""] + map[bool]string{true: " foreign"}[k.Foreign] +
			map[bool]string{true: " disposable"}[k.disposable()] + map[bool]string{true: " unfinished"}[Unfinished(h.cfg.RunDir)]
		if strings.TrimSpace(got) != want || marked != (k.Verb != "") || k.mayLead() {
			t.Errorf("%s: %q, want %q", given, got, want)
		}
		had := disk.Exists(h.MarkerPath())
		h.dropEndedMarker()
		if has := disk.Exists(h.MarkerPath()); has != (had && marked) {
			t.Errorf("%s: the marker's file is there: %t", given, has)
		}
	}
	h := newHost(t, "marker=clone")
	h.cfg.DataDir = t.TempDir()
	if k, marked := h.Marked(); !marked || k.disposable() || k.Verb != VerbRewind || !strings.Contains(k.Unread, "names") {
		t.Errorf("another directory's marker is %+v", k)
	}
	for k, want := range map[*Marker]bool{
		{Verb: VerbRecover, Timeline: 2}: true, {Verb: VerbRewind, Timeline: 2}: false, {Verb: VerbRecover, Timeline: 2, Foreign: true}: false,
	} {
		if k.mayLead() != want {
			t.Errorf("%+v may lead: %t", k, !want)
		}
	}
}

func TestAMarkerThatCannotBeWrittenHoldsUntilItIsRemoved(t *testing.T) {
	h := newHost(t, aCluster)
	h.cfg.RunDir = h.root + "/missing/run"
	marked := func(want string) {
		t.Helper()
		if k, _ := h.Marked(); k.Verb != want {
			t.Errorf("the marker is %+v, want %q", k, want)
		}
	}
	h.WriteMarker(Marker{Verb: VerbRewind, DataDir: h.cfg.DataDir})
	marked(VerbRewind)
	if k, _ := h.Marked(); k.Unread != "" {
		t.Errorf("the marker is %+v", k)
	}
	h.must(h.Unmark())
	marked("")
	h.WriteMarker(Marker{Verb: VerbRewind, DataDir: h.cfg.DataDir})
	h.set("backup=x")
	h.dropEndedMarker()
	h.set("no=data/backup_label")
	marked("")
	h.WriteMarker(Marker{Verb: VerbRewind, DataDir: h.cfg.DataDir})
	h.cfg.RunDir = h.root + "/run"
	h.must(h.Mark(VerbRecover))
	marked(VerbRecover)
	if procs.Failing("fsync", h.Unmark) == nil {
		t.Error("a marker that a power failure may bring back is reported as removed")
	}
	h.must(h.Mark(VerbRecover))
	h.set("readonly=run")
	if h.Unmark() == nil {
		t.Error("a marker that stays is reported as removed")
	}
}

func TestAMethodsFilesAreRecordedWhileItRuns(t *testing.T) {
	h := newHost(t, "")
	h.must(h.Mark(verbCopy))
	done := h.TrackMethod(t.Context())
	defer done()
	h.set("data/base.tar")
	if k, _ := h.Marked(); !k.disposable() {
		t.Errorf("while the method runs, the marker is %+v", k)
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); ; <-tick.C { // the next agent reads only the file
		if k, _ := readMarker(h.MarkerPath()); k.originOf(k.DataDir) == originOperation {
			break
		} else if time.Since(began) > 5*time.Second {
			t.Fatalf("the marker stays %+v", k)
		}
	}
	done()
	h.set("data/photos")
	if k, _ := h.Marked(); k.disposable() {
		t.Error("a file that came after the method counts as the method's")
	}
}

func TestADirectoryThatReplacedAnInterruptedMethodsIsNotItsOwn(t *testing.T) {
	for _, c := range []struct{ had, replaced, interrupted, own bool }{
		{true, true, false, true}, {true, true, true, false}, {true, false, true, true}, {false, true, true, true},
	} {
		h := newHost(t, map[bool]string{false: "no=data"}[c.had])
		ctx, cancel := context.WithCancel(t.Context())
		h.must(h.Mark(verbCopy))
		done := h.TrackMethod(ctx)
		if c.had && c.replaced {
			h.must(os.Rename(h.cfg.DataDir, h.root+"/old"))
		}
		h.set("data/global/pg_control")
		if c.interrupted {
			cancel()
		}
		done()
		cancel()
		if k, _ := h.Marked(); k.disposable() != c.own {
			t.Errorf("%+v: the marker is %+v", c, k)
		}
	}
}
