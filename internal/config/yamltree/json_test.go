package yamltree

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// FuzzJSON: what is accepted means the same as to Go's decoder, also when it is written again; what is not JSON is refused with a place.
func FuzzJSON(f *testing.F) {
	for _, s := range []string{`{"a":[1,2.50,-0,1e999,"\ud83d\ude00\u007f"],"a":null}`, "{\n\"a\":}", `"\ud800"`, "", "1 2"} {
		f.Add([]byte(s))
	}
	meaning := func(text []byte) (v any) {
		in := json.NewDecoder(strings.NewReader(string(text)))
		in.UseNumber()
		if err := in.Decode(&v); err != nil {
			return err
		}
		return v
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		read, err := ParseJSON(text)
		if cause := CheckJSON(text); (cause == nil) != json.Valid(text) || cause != nil && err == nil ||
			!json.Valid(text) && (cause == nil || !strings.HasPrefix(cause.Error(), "line ")) {
			t.Fatalf("%q: read with %v, checked with %v", text, err, cause)
		}
		if err != nil {
			return
		}
		if written := read.JSON(); !reflect.DeepEqual(meaning(written), meaning(text)) {
			t.Errorf("%q is written as %s", text, written)
		}
	})
}
