package machines

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

func TestAMachineCannotChangeTheKernelsSettings(t *testing.T) {
	testset.OnlyAll(t)
	if err := Refused(); err != nil {
		t.Skip(err)
	}
	site, err := New(t.Context(), t.TempDir(), "/")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := site.Close(); err != nil {
			t.Error(err)
		}
	})
	m, err := site.Add(t.Context(), "one", "10.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	// Nothing is written, so a failure changes nothing either.
	const writable = "find /proc/sys/vm /proc/sys/kernel /proc/sys/fs /sys/kernel/mm /proc/sys/net/ipv4/ip_forward -type f -writable"
	if out, err := m.Run(t.Context(), writable); err != nil || out != "/proc/sys/net/ipv4/ip_forward\n" {
		t.Errorf("%v: writable are %s", err, out)
	}
}
