package daemon

import (
	"os"
	"regexp"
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
