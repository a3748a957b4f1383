package backrest

import (
	"errors"
	"testing"
)

func TestWhichReleasesReadAVersion(t *testing.T) {
	for _, c := range []struct {
		printed string
		major   int
		want    string
	}{
		{"pgBackRest 2.45\n", 15, "yes"}, {"pgBackRest 2.45\n", 16, "no"}, {"pgBackRest 2.45\n", 18, "no"},
		{"pgBackRest 2.53", 17, "no"}, {"pgBackRest 2.53.1", 17, "yes"}, {"pgBackRest 2.55", 18, "yes"},
		{"pgBackRest 2.100.0dev", 19, "yes"}, {"pgBackRest 3.0", 19, "yes"},
		{"pgBackRest 2.60.0", 99, "unknown"}, {"", 18, "unknown"},
	} {
		got, err := "yes", Reads(c.printed, c.major)
		if errors.Is(err, ErrUnknown) {
			got = "unknown"
		} else if err != nil {
			got = "no"
		}
		if got != c.want {
			t.Errorf("%q with %d: %v, want %s", c.printed, c.major, err, c.want)
		}
	}
}

func TestAWrongKeyIsNamed(t *testing.T) {
	stanzas, err := ParseInfo([]byte(`[{"repo":[{"status":{"code":99,"message":"[FormatError] unable to load info file: ` +
		"\x01\xfe\x1b" + `"}}],"status":{"code":99,"message":"other"}}]`))
	if err != nil || len(stanzas) != 1 || !errors.Is(stanzas[0].Unreadable(), ErrCipher) {
		t.Errorf("got %+v and %v", stanzas, err)
	}
}

func TestFeaturesByRelease(t *testing.T) {
	for printed, want := range map[string][2]bool{
		"": {}, "pgBackRest 2.40": {}, "pgBackRest 2.41": {true}, "pgBackRest 2.49": {true}, "pgBackRest 2.50": {true, true},
	} {
		if bundles, blocks := Features(printed); bundles != want[0] || blocks != want[1] {
			t.Errorf("%q has bundles: %v, and blocks: %v", printed, bundles, blocks)
		}
	}
}
