package apply_test

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/apply"
	"github.com/pgregent/regent/internal/provision/plan"
)

func TestAnAddressThatAPlannedHostHasNowIsNotRejected(t *testing.T) {
	inWorld(t, func(w *world) {
		w.created()
		address := pg(3).Address
		*w.machines[address] = machine{down: true}
		w.swap([]plan.Host{pg(4)}, "pg3")
		w.edit("cluster.yml", appHost, appHost+", ops@"+address)
		w.expect(apply.Options{Skip: []string{"ops@" + address}}, 0)
		w.never(w.rejects(address), "an application's host is rejected")
	})
}

func TestAnAddressFromWhichApplicationsConnectNeedsADecision(t *testing.T) {
	for key, rejected := range map[string]bool{"shut_out": true, "clients": false} {
		inWorld(t, func(w *world) {
			w.created()
			address := pg(3).Address
			*w.machines[address], w.client = machine{down: true}, address
			w.swap([]plan.Host{pg(4)}, "pg3")
			w.expect(plain, 1, "may have changed hands", "Nothing was changed")
			w.edit("cluster.yml", `(?m)^clients:.*\n|\z`, "")
			w.edit("cluster.yml", `\z`, key+": ["+address+"]\n")
			former := w.passwords["postgres"]
			w.expect(plain, 0, "The cluster shop is as planned.")
			w.never(w.rejects(address) != rejected || w.passwords["postgres"] == former, "the decision "+key+" is ignored")
		})
	}
}

func TestAMistypedAddressIsNotRejected(t *testing.T) {
	inWorld(t, func(w *world) {
		w.createdEarlier(`{}`)
		w.machine("10.0.0.31").down = true
		w.swap([]plan.Host{{Name: "pg3", Address: "10.0.0.31"}})
		w.swap([]plan.Host{pg(3)})
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.never(w.rejects("10.0.0.31"), "a stranger is rejected")
	})
}

func TestADeadMemberIsShutOutAtATakeover(t *testing.T) {
	inWorld(t, func(w *world) {
		w.createdEarlier(`{}`)
		w.machines[pg(3).Address].down = true
		w.swap([]plan.Host{pg(4)}, "pg3")
		w.expect(plain, 0, "The cluster shop is as planned.")
		w.expectShutOut(pg(3).Address)
	})
}

func TestAFormerHostsAliasThatLeadsToAPlannedOneIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.edit("cluster.yml", appHost, appHost+", old")
		w.machines["old"] = w.machine("10.0.0.21")
		w.created()
		w.machines["old"] = w.machines[appHost]
		w.edit("cluster.yml", ", old", "")
		said, code := w.try(plain, nil)
		w.never(code != 0 || strings.Contains(said, "files erased") || !strings.Contains(said, "old keeps its files"), said)
		w.never(!w.rejects("10.0.0.21") || w.machines[appHost].has == nil, "the wrong host is shut out")
	})
}
