package plan

import (
	"bytes"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"

	"go.yaml.in/yaml/v3"

	"github.com/pgregent/regent/internal/ctl/setup/bundle"
	"github.com/pgregent/regent/internal/ctl/setup/nolink"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// DefaultDir is named after the cluster, unless there is none and the working directory is the cluster's, or right below it.
func DefaultDir(name string) string {
	for _, dir := range []string{name, ".", ".."} {
		var c struct{ Name, ID string }
		text, _ := nolink.Read(filepath.Join(dir, clusterFile)) // usually there is none
		_, lacksSecrets := nolink.Stat(filepath.Join(dir, secretsFile))
		damaged := yaml.Unmarshal(text, &c) != nil
		if dir == name && text != nil || lacksSecrets == nil && (damaged || c.Name == name && c.ID != "") {
			return dir
		}
	}
	return name
}

func (d *directory) decode(name string, into any) error {
	text, err := d.need(name)
	if err != nil {
		return err
	}
	if err := spec.Decode(text, into); err != nil {
		return fmt.Errorf("%s: %w", d.file(name), err)
	}
	return nil
}

// put writes a value as YAML. A file that has this value stays, with the user's comments.
func (d *directory) put(name, comment string, value any) {
	old := reflect.New(reflect.TypeOf(value))
	if d.decode(name, old.Interface()) != nil || !bytes.Equal(spec.Encode("", old.Interface()), spec.Encode("", value)) {
		d.write(name, spec.Encode(comment, value))
	}
}

// checkNumbers refuses what YAML would read as octal, or would round.
func checkNumbers(dir *directory) error {
	var c struct {
		Days     yaml.Node `yaml:"certificate_days"`
		Postgres yaml.Node
		Ports    struct{ Postgres, REST, Raft yaml.Node }
	}
	text, _ := dir.read(clusterFile) // decode reports the errors
	_ = yaml.Unmarshal(text, &c)     // likewise
	for _, n := range []yaml.Node{c.Days, c.Postgres, c.Ports.Postgres, c.Ports.REST, c.Ports.Raft} {
		if regexp.MustCompile(`^0\d|\.0*[1-9]`).MatchString(n.Value) {
			return fmt.Errorf("%s, line %d: write %s as a whole number without a leading zero", dir.file(clusterFile), n.Line, n.Value)
		}
	}
	return nil
}

// linesOf returns the lines of a member's settings in cluster.yml as it will be written.
func linesOf(dir *directory, name string) (lines []int, err error) {
	var c spec.Cluster
	err = dir.decode(clusterFile, &c)
	for _, v := range (bundle.Bundle{For: name, Cluster: c.For(name)}).Settings().All() {
		lines = append(lines, v.Line)
	}
	return lines, err
}
