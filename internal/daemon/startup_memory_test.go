package daemon

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// The binary keeps running in less memory after its pages were released.
func TestThePagesOfTheStartAreGivenBack(t *testing.T) {
	ofFiles := func() int {
		t.Helper()
		status, err := os.ReadFile("/proc/self/status")
		if err != nil {
			t.Fatal(err)
		}
		sum := 0 // a binary that lies in a tmpfs, as in `make test`, counts as shared memory
		for _, found := range regexp.MustCompile(`(?:RssFile|RssShmem):\s+(\d+) kB`).FindAllSubmatch(status, -1) {
			kb, err := strconv.Atoi(string(found[1]))
			if err != nil {
				t.Fatal(err)
			}
			sum += kb
		}
		return sum
	}
	before := ofFiles()
	if err := releaseBinaryPages(); err != nil {
		t.Fatal(err)
	}
	if after := ofFiles(); after > before*3/4 {
		t.Errorf("%d kB of the program were in memory, and %d kB are", before, after)
	}
}

// Without the pages that the loader has changed, a binary built with -buildmode=pie crashes.
func TestPagesThatDifferFromTheBinaryStay(t *testing.T) {
	entry := func(head, anonymous, swap string) string {
		return head + "\nAnonymous:     " + anonymous + " kB\nSwap:     " + swap + " kB\nVmFlags: rd mr\n"
	}
	smaps := entry("1000-2000 r-xp 00000000 08:01 7    /usr/bin/regent", "0", "0") +
		entry("2000-3000 r--p 00001000 08:01 7    /usr/bin/regent", "4", "0") +
		entry("3000-4000 r--p 00002000 08:01 7    /usr/bin/regent", "0", "4") +
		entry("4000-5000 rw-p 00003000 08:01 7    /usr/bin/regent", "0", "0") +
		entry("5000-6000 r--p 00004000 08:01 7    /usr/bin/regent", "0", "0") +
		entry("6000-7000 r--p 00000000 08:01 8    /usr/lib/libc.so.6", "0", "0")
	if got, want := unchangedMappings(smaps, "/usr/bin/regent"), []mapping{{0x1000, 0x2000}, {0x5000, 0x6000}}; !slices.Equal(got, want) {
		t.Errorf("would drop %x, want %x", got, want)
	}
}
