package apply_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/provision/apply"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

var (
	plain    = apply.Options{}
	check    = apply.Options{Check: true}
	rotate   = apply.Options{Rotate: true}
	patchDay = apply.Options{Patch: "apt-get -y upgrade"}
)

const joinAll = "join clients, join pg2, join pg3, join pg1"

// newPasswords is what follows the removal of a member, with these joins in each round.
func newPasswords(joins string) string {
	return ", set-passwords postgres replicator, " + joins + ", " + joins + ", " + joins
}

func (w *world) addNetwork() {
	w.init(func(r *plan.Request) {
		r.Options = func(c *plan.Cluster) { c.Clients = append(c.Clients, "10.9.0.0/16") }
	})
}

func (w *world) renew() { w.init(func(r *plan.Request) { r.Renew = true }) }

func (w *world) moveBackups() { w.edit("cluster.yml", "/srv/backup", "/srv/new") }

func (w *world) swap(add []plan.Host, remove ...string) {
	w.init(func(r *plan.Request) { r.Hosts, r.Remove = add, remove })
}

func (w *world) replaceADeadHost() {
	*w.machines[pg(3).Address] = machine{down: true}
	w.swap([]plan.Host{pg(4)}, "pg3")
}

// changes are what a user does, and the requests that an undisturbed run makes for it.
var changes = []struct {
	name    string
	prepare func(*world)
	options apply.Options
	want    string
}{
	{"the first installation", nil, plain, "join pg1, join pg2, join pg3, join pg1, join pg2, join clients"},
	{"a network", (*world).addNetwork, plain, ""},
	{"passwords", func(w *world) { w.edit("secrets.yml", `(?m)^(application|replication): `, "${0}new") }, plain,
		"set-passwords replicator shop, " + joinAll},
	{"a parameter with a restart", func(w *world) { w.edit("cluster.yml", `\z`, "postgresql: {parameters: {shared_buffers: 1GB}}\n") },
		apply.Options{Restart: true}, "restart"},
	{"a new host for the leader", func(w *world) { w.swap([]plan.Host{pg(4)}, "pg1") }, plain,
		"join clients, join pg2, join pg3, join pg4, step-down pg1, take-vote pg1, retire pg1, remove pg1" +
			newPasswords("join pg3, join pg4, join pg2")},
	{"a new host for a dead one", (*world).replaceADeadHost, plain,
		"join clients, join pg2, join pg1, join pg4, take-vote pg3, remove pg3" + newPasswords("join pg2, join pg4, join pg1")},
	{"a blank host in a dead one's place", func(w *world) { delete(w.machines, pg(3).Address) }, plain, "take-vote pg3, remove pg3, join pg3"},
	{"a member at another address", func(w *world) { w.swap([]plan.Host{{Name: "pg3", Address: pg(4).Address}}) }, plain,
		"join clients, join pg2, join pg1, take-vote pg3, retire pg3, remove pg3, join pg3" + newPasswords("join pg2, join pg3, join pg1")},
	{"a move of the backups", (*world).moveBackups, plain, joinAll + ", back-up-moved, end-move pg1, end-move pg2, end-move pg3"},
	{"a rotation", func(*world) {}, rotate, joinAll + ", join pg2, join pg3, join pg1, " + joinAll},
	{"a rotation with a new host", (*world).replaceADeadHost, rotate,
		"join clients, join pg2, join pg1, join pg2, join pg1, join pg4, take-vote pg3, remove pg3, " +
			"join clients, join pg2, join pg4, join pg1" + newPasswords("join pg2, join pg4, join pg1")},
	{"patch day", func(*world) {}, patchDay, "patch pg2, reboot pg2, patch pg3, reboot pg3, step-down pg1, patch pg1, reboot pg1"},
}

func count(log []string, verb string) (n int) {
	for _, line := range log {
		if strings.HasPrefix(line, verb) {
			n++
		}
	}
	return n
}

// The connection is lost in each request of each change, before and after its effect. The same command then finishes the
// work, with no further switchover, reboot or authority.
func TestEveryChangeSurvivesAnInterruptionAtEveryRequest(t *testing.T) {
	testset.OnlyAll(t)
	interruptAll(t, true)
}

// This is a sample of the test above. Each play makes several plans, with all their certificates and bundles.
func TestEveryChangeSurvivesALostReplyHalfway(t *testing.T) { interruptAll(t, false) }

func interruptAll(t *testing.T, thorough bool) {
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			play := func(cutAt int, late bool) (requests int) {
				inWorld(t, func(w *world) {
					if c.prepare != nil {
						w.created()
						c.prepare(w)
					}
					former := w.file("ca.crt")
					w.cutAt, w.cutLate, w.cutsReads = cutAt, late, thorough
					said, code := w.try(c.options, nil)
					requests, w.cutAt = w.requests, 0
					if cutAt == 0 {
						w.expectLog(c.want)
					}
					if done := strings.Join(w.log, ", ") == c.want && w.file("pending.yml") == ""; code != 0 && !done {
						first := w.file("ca.crt")
						w.expect(c.options, 0)
						w.never(first != former && first != w.file("ca.crt"), "a second rotation has begun")
					}
					w.expect(check, 0, "The cluster shop is as planned.")
					for _, verb := range []string{"step-down", "reboot"} {
						w.never(count(w.log, verb) != strings.Count(c.want, verb), "another number of "+verb)
					}
					w.never(len(w.seats) != 3 || len(w.members()) != 3, "the cluster lacks three voters")
					w.never(w.file("pending.yml") != "", "work is pending")
					if w.Failed() {
						w.Fatalf("cut in request %d (late: %v), which said:\n%s", cutAt, late, said)
					}
				})
				return requests
			}
			requests := play(0, false)
			if !thorough {
				play(requests/2+1, true)
				return
			}
			for i := range requests {
				play(i+1, true)
				play(i+1, false)
			}
		})
	}
}

func TestNothingChangesWithoutAYes(t *testing.T) {
	all := testset.Extra(t, "each answer to each change")
	for i, c := range changes[1:] {
		answers := []string{"n\n", "\n", "", "y"}
		if !all {
			answers = answers[i%len(answers):][:1]
		}
		inWorld(t, func(w *world) {
			w.created()
			c.prepare(w)
			files := func() string {
				return w.file("pg2.tar") + w.file("ca.crt") + w.file("secrets.yml") + w.file("pending.yml")
			}
			before, checked := files(), c.options
			checked.Check = true
			w.expect(checked, apply.CodeDiffers)
			for _, answer := range answers {
				if said, code := w.try(c.options, strings.NewReader(answer)); code != 1 || !strings.Contains(said, "othing was changed") {
					w.Errorf("%s, with the answer %q: %d\n%s", c.name, answer, code, said)
				}
			}
			w.expectLog("")
			w.never(files() != before, "the directory has changed")
		})
	}
}

func TestAHostThatIsDownStopsTheRunUnlessItIsSkipped(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.renew()
		w.machines[pg(3).Address].down = true
		for _, o := range []apply.Options{plain, check, rotate} {
			w.expect(o, 1, "pg3 cannot be reached", "--skip pg3", "Nothing was changed")
		}
		w.expect(patchDay, 1, "pg3 cannot be reached\n--patch reboots a host only while all others run\nNothing was changed")
		w.expect(apply.Options{Skip: []string{"pg5"}}, 1, "the plan has only pg1, pg2, pg3, "+appHost)
		w.expect(apply.Options{Skip: []string{"pg3"}, Patch: "true"}, 1, "cannot skip pg3")
		w.expectLog("")
		w.expect(apply.Options{Skip: []string{"pg3"}}, 0, "but pg3 was skipped")
		w.machines[pg(3).Address].down, w.log = false, nil
		w.expect(check, apply.CodeDiffers, "Changes on pg3:")
		w.expect(plain, 0)
		w.expectLog("join pg3")
	})
}

func TestARotationStopsBeforeItLocksAnybodyOut(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		for _, name := range []string{"pg3", appHost} {
			w.expect(apply.Options{Rotate: true, Skip: []string{name}}, 1, "round 2 of replacing the authority would lock out "+name)
		}
		w.stranger = "10.0.0.21"
		w.expect(rotate, 1, "clients are connected from 10.0.0.21", "--skip clients")
		w.stranger = appHost
		w.expect(plain, 0, "round 1 of 3")
		w.init(func(r *plan.Request) { r.Rotate = plan.RoundSwitch })
		w.expect(apply.Options{Skip: []string{"pg3"}}, 1, "would lock out pg3")
		w.expect(rotate, 0, "Round 3 of 3")
	})
}

func TestOnlyAHostThatHasLeftThePlanIsRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.seats["stranger"] = "10.0.0.99"
		w.expect(plain, 0, "stranger is in the cluster, but not in the plan")
		w.expect(check, apply.CodeDiffers)
		delete(w.seats, "stranger")
		w.swap([]plan.Host{pg(4)}, "pg3")
		w.swap([]plan.Host{pg(3)}, "pg4") // a change of mind
		w.expect(plain, 0)
		w.never(slices.ContainsFunc(w.log, func(line string) bool { return strings.HasSuffix(line, "e pg3") }), "pg3 has lost something")

		w.swap([]plan.Host{pg(4)}, "pg3")
		w.log = nil
		w.expect(rotate, 1, "round 2 would cut pg3 off before pg4 can join")
		w.expect(apply.Options{Skip: []string{"pg3"}}, 0, "pg3 still runs")
		w.expectLog("join clients, join pg2, join pg1, join pg4, take-vote pg3" + newPasswords("join pg2, join pg4, join pg1"))
		w.expectShutOut(pg(3).Address)
	})
}

func TestAPatchDayIsResumedOnlyWithTheSameCommandAndDay(t *testing.T) {
	for _, c := range []struct {
		after   time.Duration
		command string
		reboots int
	}{{time.Hour, patchDay.Patch, 3}, {time.Hour, "dnf -y upgrade", 4}, {25 * time.Hour, patchDay.Patch, 4}} {
		inWorld(t, func(w *world) {
			w.created()
			w.afterReboot = func(m *machine) { m.down = true }
			w.expect(patchDay, 1, "Waiting up to 20 minutes: pg2 cannot be reached", "pg2 is not back from its reboot")
			w.expect(patchDay, 1, "pg2 cannot be reached")
			w.machines[pg(2).Address].down, w.afterReboot = false, nil
			w.pass(c.after)
			w.expect(apply.Options{Patch: c.command}, 0)
			w.never(count(w.log, "reboot") != c.reboots, "another number of reboots")
		})
	}
}

func TestAPatchCommandThatRebootsIsExplained(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.cutAt = 4 // after each member has settled
		w.expect(apply.Options{Patch: "apt-get -y upgrade && reboot"}, 1, "If your command reboots the host")
	})
}

func TestMaintenanceModeIsNamedWhereItStopsARun(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.renew()
		w.paused, w.machines[pg(2).Address].stopped = true, true
		w.expect(patchDay, 1, "run `regent resume`\nNothing was changed")
		w.expectLog("")
		w.expect(plain, 1, "pg2 has its files, but in maintenance mode")
		w.paused = false
		w.expect(plain, 0, "The cluster shop is as planned.")
	})
}

// answerAfter edits the plan while the question is open.
type answerAfter struct {
	work func()
	*strings.Reader
}

func (a answerAfter) Read(into []byte) (int, error) {
	a.work()
	return a.Reader.Read(into)
}

func TestAPlanThatChangesDuringTheQuestionIsNotApplied(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.addNetwork()
		edit := func() { w.edit("cluster.yml", "10.9.0.0", "10.8.0.0") }
		if said, _ := w.try(plain, answerAfter{edit, strings.NewReader("y\n")}); !strings.Contains(said, "cluster.yml has changed while") {
			w.Error(said)
		}
		w.expectLog("")
	})
}

func TestBackupsMoveOnlyWithAllMembers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.moveBackups()
		w.expect(apply.Options{Skip: []string{"pg2"}}, 1, "take pg2 out of the plan")
		w.swap([]plan.Host{pg(4)})
		w.expect(plain, 1, "take pg4 out of the plan")
		w.expectLog("")
	})
}

func TestBackupsDoNotMoveIntoAnotherClustersArchive(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.edit("cluster.yml", "/srv/backup", "/srv/taken")
		w.expect(plain, 1, "already has backups or WAL")
		w.expectLog("")
	})
}

func TestACloneThatExistsIsNotClonedAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		original := plan.Reread("first", filepath.Join(w.dir, "../first"))
		original.Now, original.Hosts = time.Now(), []plan.Host{pg(9)}
		original.Options = func(c *plan.Cluster) { c.Backups.To = "/srv/first" }
		if _, err := plan.Apply(original); err != nil {
			t.Fatal(err)
		}
		w.init(func(r *plan.Request) { r.CloneOf = original.Dir })
		w.cutAt = 5
		w.expect(plain, 1, "connection was lost")
		w.never(w.leader == "", "the run has ended too early for this test")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.init(func(r *plan.Request) { r.CloneOf = original.Dir })
		w.expect(plain, 1, "has data already", "Nothing was changed")
	})
}
