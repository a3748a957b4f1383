package install

import (
	"encoding/base64"
	"errors"
	"testing"

	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/internal/ctl/setup/render"
)

func TestTheDynamicConfigurationIsThatOfTheLatestBackup(t *testing.T) {
	missing, broken := errors.New("ERROR: [055]: unable to open missing file 'x' for read"), errors.New("ERROR: [049]: timeout")
	for name, c := range map[string]struct {
		annotation string
		// fails has the errors of the backups. Each of the others has its own label as the file.
		fails map[string]error
		want  string
	}{
		"annotated":           {annotation: "noted", want: "noted"},
		"copied":              {want: "latest"},
		"unchanged":           {fails: map[string]error{"latest": missing}, want: "diff"},
		"unchanged for long":  {fails: map[string]error{"latest": missing, "diff": missing}, want: "full"},
		"in bundles":          {fails: map[string]error{"latest": missing, "diff": missing, "full": missing}},
		"a failed connection": {fails: map[string]error{"latest": broken}},
	} {
		b := backrest.Backup{Label: "latest", Reference: []string{"full", "diff"},
			Annotation: map[string]string{render.DynamicAnnotation: base64.StdEncoding.EncodeToString([]byte(c.annotation))}}
		got, err := packedDynamic(b, func(label string) (string, error) { return label, c.fails[label] })
		if (err != nil) != (c.want == "") || err == nil && got != c.want {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}
