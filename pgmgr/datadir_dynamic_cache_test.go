package pgmgr

import "testing"

func TestWhatIsReadFromTheDynamicConfigurationFile(t *testing.T) {
	t.Parallel()
	const want = `{"ttl":30,"a":"é, b"}`
	for text, want := range map[string]string{
		`{"ttl": 30, "a": "é, b"}`:                             want,
		"\xef\xbb\xbf{\r\n\t\"ttl\": 30, \"a\": \"é, b\"}\r\n": want,
		"{}":                          "",
		"":                            "it is empty",
		"\x00\x00\x00":                "it is empty",
		"{\x00}\x00":                  "it is not UTF-8 text",
		"{\"a\": \"\xe9\"}":           "it is not UTF-8 text",
		"null":                        "it is not a JSON object",
		"[]":                          "it is not a JSON object",
		"{\n\"ttl\": 30,\n}\n":        "line 3 is not valid JSON: invalid character '}' looking for beginning of object key string",
		`{"ttl": 30, "postgresql": {`: "line 1 is not valid JSON: unexpected end of JSON input",
	} {
		config, err := parseCache([]byte(text))
		got := string(config)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}
