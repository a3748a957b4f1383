package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config/yamltree"
)

func TestTheRemoteIsReadOrRefusedWithAReason(t *testing.T) {
	for section, want := range map[string]string{
		`{"host":"a, ::1"}`:                               "follows a:5432,[::1]:5432 []",
		`{"host":"a,b","port":"1,2"}`:                     "follows a:1,b:2 []",
		`{"port":5433}`:                                   "follows localhost:5433 []",
		`{"host":"a","recovery_min_apply_delay":"1.5 h"}`: "follows a:5432 []",
		`{"host":"a:5432"}`:                               "ports belong in `port`",
		`{"host":"a,,b"}`:                                 "is not of the form host[,host...]",
		`{"host":["a"]}`:                                  "not a single value",
		`{"host":"a","port":"1,2"}`:                       "names 2 ports, and host names 1",
		`{"host":"a","port":70000}`:                       "is not a port",
		`{"host":"a","recovery_min_apply_delay":"25d"}`:   "is not a time",
		`{"hosts":"a"}`:                                   "so this cluster takes writes",
		`"a"`:                                             "not a mapping",
	} {
		d, problems := ParseDynamic([]byte(`{"standby_cluster":` + section + `}`))
		got := fmt.Sprint(problems)
		if s, _ := decodeStandby(d.root, yamltree.NewMap(yamltree.Pos{})); s != nil && Errors(problems) == nil {
			got = "follows " + s.Remote.Addr() + " " + got
		}
		if !strings.Contains(got, want) || strings.HasPrefix(got, "follows") != strings.HasPrefix(want, "follows") {
			t.Errorf("%s: %s, want %s", section, got, want)
		}
	}
}

func TestTheRemotesSlotIsNamedAsPatroniNamesIt(t *testing.T) {
	for given, want := range map[string]string{"": "", "far_1": "far_1", "Far-1.dc": "far_1_dc"} {
		d, problems := ParseDynamic([]byte(`{"standby_cluster":{"host":"a","primary_slot_name":"` + given + `"}}`))
		if s, _ := decodeStandby(d.root, yamltree.NewMap(yamltree.Pos{})); s == nil || s.Slot != want || len(problems) > 0 {
			t.Errorf("%q: %+v, %v", given, s, problems)
		}
	}
}

func TestWithoutSlotsTheRemotesSlotIsUsedWithANotice(t *testing.T) {
	d, problems := ParseDynamic([]byte(`{"standby_cluster":{"host":"a","primary_slot_name":"far"},"postgresql":{"use_slots":false}}`))
	s, _ := decodeStandby(d.root, yamltree.NewMap(yamltree.Pos{}))
	if s == nil || s.Slot != "far" || len(problems) != 1 || problems[0].Severity != Notice {
		t.Errorf("%+v, %v", s, problems)
	}
}
