package pyjson

import (
	"errors"
	"testing"
)

func TestOrderAndSpellingAreKeptInEachForm(t *testing.T) {
	v, err := Parse([]byte(`{"z":0, "a":[1.50,-0,{},[],null,true], "z":"é😀<\n\"\u007f"}`), Limits{})
	if err != nil {
		t.Fatal(err)
	}
	const z = `"\u00e9\ud83d\ude00<\n\"`
	for _, c := range [][2]string{
		{string(v.Compact()), `{"z":` + z + `\u007f","a":[1.50,-0,{},[],null,true]}`},
		{string(v.Sorted().Compact()), `{"a":[1.50,-0,{},[],null,true],"z":` + z + `\u007f"}`},
		{string(v.Spaced()), `{"z": ` + z + `\u007f", "a": [1.50, -0, {}, [], null, true]}`},
		{v.JSON(), `{"z": ` + z + "\x7f" + `", "a": [1.50, -0, {}, [], null, true]}`},
	} {
		if c[0] != c[1] {
			t.Errorf("got  %s\nwant %s", c[0], c[1])
		}
	}
}

func TestWhatExceedsTheLimitsIsRefused(t *testing.T) {
	for text, want := range map[string]error{`[[1]]`: nil, `[[[]]]`: nil, `[[[1]]]`: ErrTooDeep, `{} 12`: TrailingError{Offset: 5}} {
		if _, err := Parse([]byte(text), Limits{Depth: 2}); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", text, err, want)
		}
	}
}

func TestATextIsMeasuredWithoutBeingRead(t *testing.T) {
	for text, want := range map[string]Size{
		` `: {}, `1`: {}, `[ ]`: {}, `[1, [2, 3], {}]`: {Depth: 2}, `"[,:\"{"`: {},
		`{"a": {"b": 1}, "c:": "\\", "d": []}`: {Keys: 3, Depth: 2}, `]]:"\`: {},
	} {
		want.Bytes = len(text)
		if Measure([]byte(text)) != want {
			t.Errorf("%s: %+v, want %+v", text, Measure([]byte(text)), want)
		}
	}
}
