package walk

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
)

func TestSequencesAreWrittenAsTheyAreRead(t *testing.T) {
	for _, text := range []string{"t:B s:B t:A s:A", "hasty T:L w:0.5 S:R", "K:A+B pause s:A+B resume", "ds w:3 du dx dn do par big"} {
		s, err := Parse("  "+text+" ", 2, sandbox.Etcd3Store)
		if err != nil || s.String() != text {
			t.Errorf("%q became %q (%v)", text, s, err)
		}
	}
}

func TestWrongStepsAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"":            "no steps",
		"t:B fly:A":   `no step "fly"`,
		"t:C":         "A to B",
		"t":           "A to B",
		"t:A+A":       "each once",
		"pause:A":     "nothing behind a colon",
		"w:-1":        "0 to 600",
		"w:soon":      "0 to 600",
		"w:NaN":       "0 to 600",
		"t:A ds s:A ": "no server",
	} {
		if _, err := Parse(text, 2, sandbox.RaftStore); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestEveryStepIsInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/dev/walk.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range Verbs() {
		if !strings.Contains(string(page), "| `"+v.Form()+"` | "+v.Means+" |") {
			t.Errorf("docs/dev/walk.md lacks the line: | `%s` | %s |", v.Form(), v.Means)
		}
	}
}

func TestPlansHoldEachSequenceOnce(t *testing.T) {
	for _, store := range sandbox.StoreKinds() {
		all, err := Plan(store, 0)
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]int{}
		for _, s := range all {
			seen[string(rune('0'+s.Members))+" "+s.Sequence.String()]++
		}
		for text, times := range seen {
			if times != 1 {
				t.Errorf("%s: %q comes %d times", store, text, times)
			}
		}
		t.Logf("%s: %d sequences", store, len(all))
		for _, want := range []string{"2 hasty t:B s:B t:A s:A", "2 t:A t:B s:A s:B", "3 t:A t:B t:C s:B s:A s:C", "3 t:C K:A+B s:A+B+C"} {
			if seen[want] == 0 {
				t.Errorf("%s lacks %q", store, want)
			}
		}
		var sliced int
		for k := 1; k <= 4; k++ {
			sliced += len(Slice(all, k, 4))
		}
		if sliced != len(all) {
			t.Errorf("four slices have %d of %d", sliced, len(all))
		}
		again := slices.Clone(all)
		Shuffle(again, 7)
		if again[0].Sequence.String() == all[0].Sequence.String() && again[1].Sequence.String() == all[1].Sequence.String() {
			t.Error("a seed changed nothing")
		}
	}
}
