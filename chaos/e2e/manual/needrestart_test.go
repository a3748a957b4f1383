package manual

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// needrestart evaluates each file of conf.d, and then matches a unit's name with the keys of override_rc.
const asNeedrestart = `use strict; our %nrconf = (override_rc => {qr(^dbus) => 0});
eval do { local (@ARGV, $/) = shift; <> }; die $@ if $@;
for my $unit (@ARGV) { print "$unit " unless grep { $unit =~ /$_/ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}} }`

func TestNeedrestartLeavesEveryUnitAlone(t *testing.T) {
	units, _ := filepath.Glob("../../../docs/examples/regent*.service") // the pattern is valid
	args := []string{"-e", asNeedrestart, "../../../packaging/needrestart.conf", "dbus.service", "regent-other.service"}
	for _, unit := range units {
		args = append(args, strings.Replace(filepath.Base(unit), "@", "@shop", 1))
	}
	if restarted, err := exec.CommandContext(t.Context(), "perl", args...).CombinedOutput(); err != nil || len(units) == 0 ||
		string(restarted) != "regent-other.service " {
		t.Errorf("of %d units, it would restart: %s (%v)", len(units), restarted, err)
	}
}
