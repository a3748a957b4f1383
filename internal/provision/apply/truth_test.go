package apply_test

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/provision/apply"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
)

const (
	workMem = plan.Parameters + ".work_mem"
	fsync   = plan.Parameters + ".fsync"
)

func (w *world) expectSetting(key, want string) {
	w.Helper()
	if got := w.dynamic.Text(key); got != want {
		w.Errorf("%s is %q, and not %q", key, got, want)
	}
}

// copied returns the path of a copy of the directory, without some of its files.
func (w *world) copied(without ...string) string {
	dir := filepath.Join(w.TempDir(), "shop")
	if err := os.CopyFS(dir, os.DirFS(w.dir)); err != nil {
		w.Fatal(err)
	}
	for _, name := range without {
		_ = os.Remove(filepath.Join(dir, name)) // the test fails if it stays
	}
	return dir
}

func (w *world) fetch(from string, names ...string) {
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(from, name))
		if err != nil || os.WriteFile(filepath.Join(w.dir, name), text, 0o600) != nil {
			w.Fatal("fetch", name, err)
		}
	}
}

func TestSharedSettingsAreInTheDynamicConfiguration(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.machines[pg(3).Address].down = true
		w.edit("cluster.yml", `\z`, "takeover_after: 7\ndynamic: {ttl: 30, regent.stop_wait: 5}\n"+
			"postgresql: {parameters: {work_mem: 8MB, app.salt: pepper}}\n")
		w.expect(apply.Options{Skip: []string{"pg3"}}, 0, "+ ttl: 30")
		for key, want := range map[string]string{"regent.takeover_after": "7", "ttl": "30", "regent.stop_wait": "5", workMem: "8MB"} {
			w.expectSetting(key, want)
		}
		w.never(strings.Contains(string(w.dynamic.JSON()), "pepper"), "anybody can read an application's parameter")
		w.expectLog("join pg2, join pg1")
		w.machines[pg(3).Address].down = false
		w.edit("cluster.yml", `(?s)takeover_after.*`, "")
		w.expect(plain, 0, "takes away "+workMem)
		w.expectSetting("ttl", "20")
		w.expectSetting(workMem, "")
	})
}

func TestWhatWasChangedBehindThePlansBackIsShownAndUndone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		planned := maps.Clone(w.passwords)
		w.dynamic["synchronous_mode"], w.dynamic[workMem], w.dynamic["slots.cdc"] = "false", `"1GB"`, `{"type":"physical"}`
		w.machines[pg(2).Address].system, w.passwords["shop"] = map[string]string{fsync: "off"}, "by hand"
		shown := []string{
			"behind the plan's back", "synchronous_mode is off in the dynamic configuration, and quorum in the plan",
			"work_mem is 1GB", "fsync is off by ALTER SYSTEM, on pg2", "Change the password of shop", "has slots.cdc, unlike the plan",
		}
		w.expect(check, apply.CodeDiffers, shown...)
		w.expect(plain, 0, append(shown, "Apart from these warnings")...)
		w.expectSetting("synchronous_mode", "quorum")
		w.expectSetting(workMem, "")
		w.never(w.dynamic["slots.cdc"] == "", "a slot is dropped")
		w.never(!maps.Equal(w.passwords, planned) || w.machines[pg(2).Address].system != nil, "a change stays")
		w.expect(check, apply.CodeDiffers)
		w.edit("cluster.yml", `\z`, "dynamic: {slots: {cdc: {type: physical}}}\n")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.edit("cluster.yml", `dynamic: .*`, "")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expectSetting("slots.cdc", "")
	})
}

// createdEarlier is a cluster of a release that kept no record.
func (w *world) createdEarlier(dynamic string) {
	w.created()
	w.dynamic, _ = plan.TreeOf([]byte(dynamic))
	w.dir = w.copied("applied.yml", "secrets.applied.yml")
}

func TestASkippedMembersSettingsAreTakenOverLater(t *testing.T) {
	inWorld(t, func(w *world) {
		w.createdEarlier(`{"postgresql":{"parameters":{"app.tenant":"acme"}}}`)
		w.machines[pg(3).Address].system = map[string]string{workMem: "16MB"}
		w.expect(apply.Options{Skip: []string{"pg3"}}, 0, "app.tenant: acme")
		w.expectSetting(plan.Parameters+".app.tenant", "acme") // pg3's file lacks it
		w.expect(plain, 0, "work_mem: 16MB, for pg3", "The cluster shop is as planned.")
		w.expectSetting(plan.Parameters+".app.tenant", "")
	})
}

func TestAClusterThatHasLostItsRecordIsNotTakenOverAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.dynamic = plan.Tree{"ttl": "20"}
		w.expect(plain, 0, "lost its record", "+ synchronous_mode: quorum")
		w.expectSetting("synchronous_mode", "quorum")
	})
}

func TestAnInterruptedRunDoesNotOutdateItsOwnCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.edit("cluster.yml", `\z`, "postgresql: {parameters: {work_mem: 8GB}}\n")
		w.cutAt = 2
		w.expect(plain, 1, "connection was lost")
		w.edit("cluster.yml", "8GB", "8MB")
		w.expect(plain, 0, "The cluster shop is as planned.")
	})
}

func TestNewPasswordsDoNotCutOffAStranger(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.stranger = "10.2.0.1"
		w.swap([]plan.Host{pg(4)}, "pg3")
		w.expect(plain, 1, "would lock out 10.2.0.1", "Nothing was changed")
		w.expect(apply.Options{Skip: []string{plan.Clients}}, 0)
		w.expectShutOut(pg(3).Address)
	})
}

func TestTheFirstRunTakesOverWhatWasSetBesideThePlan(t *testing.T) {
	inWorld(t, func(w *world) {
		w.createdEarlier(`{"ttl":25,"loop_wait":5,"retry_timeout":5,"slots":{"cdc":{"type":"physical"}},
			"postgresql":{"use_pg_rewind":true,"parameters":{"max_connections":300,"password_encryption":"scram-sha-256"}}}`)
		for _, m := range w.members() {
			m.system = map[string]string{workMem: "16MB"}
		}
		w.machines[pg(2).Address].system[plan.Parameters+".jit"] = "off"
		w.edit("cluster.yml", `\z`, "# Ask Kim first.\n")
		before := w.file("cluster.yml")
		w.expect(check, apply.CodeDiffers, "takes them over", "creation.async: true", "dynamic.ttl: 25", "jit: off, for pg2")
		w.never(w.file("cluster.yml") != before, "a check has written")
		w.passwords["shop"] += "!"
		w.expect(plain, 1, "applications may use that")
		w.passwords["shop"] = strings.TrimSuffix(w.passwords["shop"], "!")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expect(check, 0)
		for key, want := range map[string]string{
			"ttl": "25", "synchronous_mode": "", workMem: "16MB", plan.Parameters + ".max_connections": "300",
			plan.Parameters + ".shared_preload_libraries": "", "slots.cdc": `{"type":"physical"}`,
		} {
			w.expectSetting(key, want)
		}
		w.never(!strings.Contains(w.file("cluster.yml"), "# Ask Kim first."), "a comment is lost")
	})
}

func TestALoweredLimitRestartsThePrimaryFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		w.edit("cluster.yml", `\z`, "postgresql: {parameters: {max_connections: 300}}\n")
		w.created()
		w.edit("cluster.yml", "300", "200")
		w.lowered = "max_connections"
		w.expect(apply.Options{Restart: true}, 0, "For a lower max_connections, the primary comes first")
		w.expectLog("restart-in-place pg1, restart")
	})
}

func TestAnOutdatedCopyIsRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		first, second := w.dir, w.copied()
		w.edit("secrets.yml", `(?m)^application: `, "${0}new")
		w.edit("cluster.yml", `\z`, "postgresql: {parameters: {work_mem: 8MB}}\n")
		w.expect(plain, 0)
		w.dir, w.log = second, nil
		w.addNetwork()
		w.expect(plain, 1, "is outdated", workMem, "secrets.yml's application", "Nothing was changed")
		w.fetch(first, "cluster.yml", "applied.yml") // as Git does
		w.expect(plain, 1, "secrets.yml's application")
		w.expectLog("")
		w.fetch(first, "secrets.yml")
		w.edit("cluster.yml", "8MB", "9MB")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expectSetting(workMem, "9MB")

		w.dir = first
		w.expect(check, 1, workMem, "write `version: 3` into applied.yml")
		w.edit("applied.yml", `version: \d+`, "version: 3")
		w.expect(plain, 0)
		w.expectSetting(workMem, "8MB")
	})
}

func TestAHostThatLeavesIsShutOut(t *testing.T) {
	for name, leave := range map[string]func(*world) string{
		"a member that is down": func(w *world) string {
			w.machines[pg(3).Address].down = true
			w.swap([]plan.Host{pg(4)}, "pg3")
			return pg(3).Address
		},
		"a member, by an edit in a clone from Git": func(w *world) string {
			w.swap([]plan.Host{pg(4)})
			w.expect(plain, 0)
			w.dir = w.copied("clients.tar")
			w.edit("cluster.yml", `  - name: pg4\n.*\n`, "")
			return pg(4).Address
		},
		"an application's host that no run has reached": func(w *world) string {
			w.edit("cluster.yml", appHost, appHost+", ops@10.0.0.21")
			w.machine("10.0.0.21").down = true
			w.expect(apply.Options{Skip: []string{"ops@10.0.0.21"}}, 0)
			w.edit("cluster.yml", ", ops@10.0.0.21", "")
			return "10.0.0.21"
		},
		"an application's host": func(w *world) string {
			w.edit("cluster.yml", `app_hosts: .*`, "")
			return appHost
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.created()
				address, authority, application := leave(w), w.file("ca.crt"), w.passwords["shop"]
				w.expect(check, apply.CodeDiffers, "PostgreSQL rejects "+address)
				w.expect(plain, 0, "The cluster shop is as planned.")
				w.expectShutOut(address)
				w.never(w.file("ca.crt") != authority || w.passwords["shop"] != application, "applications notice")
				w.expect(check, 0)

				delete(w.machines, address)
				w.init(func(r *plan.Request) {
					r.Options = func(c *plan.Cluster) { c.AppHosts = append(c.AppHosts, "ops@"+address) }
				})
				w.expect(plain, 0, "The cluster shop is as planned.")
				w.never(w.rejects(address), "a new host with that address is rejected")
			})
		})
	}
}

func TestAHostWithAnotherDestinationHasNotLeft(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.edit("cluster.yml", appHost, "ops@"+appHost)
		w.expect(apply.Options{Skip: []string{"ops@" + appHost}}, 1, "unless it is the same host")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expectLog("")
		w.never(w.rejects(appHost), "it is rejected")
	})
}

func TestPasswordsAreReplacedOnlyWithAllMembers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.swap([]plan.Host{pg(4)})
		w.created()
		w.swap(nil, "pg4")
		w.expect(apply.Options{Skip: []string{"pg3"}}, 0, "not replaced yet, because that would lock out pg3")
		w.never(!w.rejects(pg(4).Address), "pg4 is not rejected")
		w.expect(check, apply.CodeDiffers, "Replace the passwords")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expectShutOut(pg(4).Address)
	})
}

// joinByHand leaves the record as `regent join` does with the directory's bundle.
func (w *world) joinByHand() plan.Bundle {
	b := w.read([]byte(w.file("pg1.tar")))
	r, _ := plan.AppliedIn(w.dynamic, b.Cluster)
	r.ByHand = true
	r.Describe(b.Cluster, plan.Dynamic(b.Cluster, r.Without, nil), b.Made)
	w.dynamic = r.Beside(r.Settings, b.Cluster.ID)
	return b
}

func TestACopyThatLacksAJoinByHandIsRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		first, second := w.dir, w.copied()
		w.pass(time.Minute)
		w.edit("cluster.yml", `\z`, "postgresql: {parameters: {work_mem: 8MB}}\n")
		w.init(func(*plan.Request) {})
		joined := w.joinByHand()
		for _, w.dir = range []string{first, second} {
			w.pass(time.Minute)
			w.addNetwork()
		}
		made := joined.Made.Format(time.RFC3339)
		w.expect(plain, 1, "is outdated", "add "+made+" to `bundles`")
		for _, name := range []string{"applied.yml", "secrets.applied.yml"} {
			w.edit(name, `bundles: \[`, "${0}"+made+", ")
		}
		w.expect(check, apply.CodeDiffers, "takes away "+workMem)

		w.dir = filepath.Join(w.TempDir(), "shop")
		joined.Files[plan.CertFile] = w.machines[pg(1).Address].cert
		if err := plan.Recover(w.dir, joined, 1); err != nil {
			w.Fatal(err)
		}
		said, _ := w.try(apply.Options{Check: true, Rotate: true}, nil)
		w.never(strings.Contains(said, "by hand") || !strings.Contains(said, "Checking"), "a recovered directory is refused: "+said)

		w.dir = first
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expectSetting(workMem, "8MB")
	})
}

func TestALibraryStaysWhileNoServerTellsWhetherItIsNeeded(t *testing.T) {
	inWorld(t, func(w *world) {
		w.edit("cluster.yml", `\z`, "databases: [{name: shop, extensions: [pg_cron]}]\n")
		w.created()
		w.edit("cluster.yml", `databases: .*`, "")
		for _, m := range w.members() {
			m.server.Down = "it is starting up"
		}
		w.expect(plain, 1, "pg_cron stays preloaded")
		w.expectSetting(plan.Preload, "pg_stat_statements, pg_cron")
		w.expectSetting(plan.Parameters+"."+plan.CronDatabase, "shop")
	})
}

func TestSuccessNeedsACheck(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.commitsAlone = true
		w.expect(check, apply.CodeDiffers, "commits wait for no standby")
		w.expect(plain, 1, "commits wait for no standby")
		w.edit("cluster.yml", `\z`, "tags: {nosync: true}\n")
		w.expect(plain, 0, "The cluster shop is as planned.")

		w.machines[pg(2).Address].server = onhost.Server{Down: "too many clients", Runs: true}
		w.expect(check, 1, "too many clients")
		w.expect(plain, 1, "too many clients")
	})
}

func TestARestartIsAdvisedOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		w.edit("cluster.yml", `\z`, "postgresql: {parameters: {shared_buffers: 1GB}}\n")
		for range 2 {
			said, _ := w.try(plain, nil)
			w.never(strings.Count(said, "--restart does that") != 1, said)
			w.addNetwork()
		}
	})
}

func TestAUsersLostPasswordIsNotGeneratedAgain(t *testing.T) {
	for _, with := range []string{"  kim: ''", "  other: x"} {
		inWorld(t, func(w *world) {
			w.edit("cluster.yml", `\z`, "users: [{name: kim}]\n")
			w.created()
			w.edit("secrets.yml", `  kim: .*`, with)
			w.expect(plain, 1, "no password for kim")
		})
	}
}
