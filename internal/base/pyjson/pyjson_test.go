package pyjson

import (
	"strings"
	"testing"
)

func TestOrderAndSpellingAreKeptInEachForm(t *testing.T) {
	v, err := Parse([]byte(`{"z":0, "a":[1.50,-0,{},[],null,true], "z":"é😀<\n\"\u007f"}`))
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

func TestWhatPythonWritesIsRead(t *testing.T) {
	for text, want := range map[string]string{
		`["\ud800", "\udc00x", "` + "\xff" + `"]`:        `["\ufffd","\ufffdx","\ufffd"]`,
		`[123456789012345678901234567890, 1e+999, -0.0]`: `[123456789012345678901234567890,1e+999,-0.0]`,
		`{"a": 1, "b": 2, "\u0061": {"c": 3}}`:           `{"a":{"c":3},"b":2}`,
	} {
		if v, err := Parse([]byte(text)); err != nil || string(v.Compact()) != want {
			t.Errorf("%s is read as %s: %v", text, v.Compact(), err)
		}
	}
}

func TestWhatIsNotOneValueOfJSONIsRefused(t *testing.T) {
	nested := func(inner string) string {
		return strings.Repeat("[", MaxDepth) + inner + strings.Repeat("]", MaxDepth)
	}
	if _, err := Parse([]byte(nested("1,[],{}"))); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	for text, want := range map[string]string{
		nested("[1]"): "more than 1000 levels", `{} 12`: "text after the JSON value at byte 2", `{},`: "text after", `{"a":`: "unexpected EOF",
		``: "EOF", `[1,]`: "invalid character", `{"a":NaN}`: "'N' at start of value at byte 5", `[-Infinity]`: "invalid character 'I'",
	} {
		if v, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || !v.IsNull() {
			t.Errorf("%.20s: %v, want %s", text, err, want)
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
