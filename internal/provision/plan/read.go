package plan

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/internal/provision/nolink"
)

// DefaultDir is named after the cluster, unless there is none and the working directory is the cluster's, or right below it.
func DefaultDir(name string) string {
	for _, dir := range []string{name, ".", ".."} {
		var c struct{ Name, ID string }
		text, _ := nolink.Read(filepath.Join(dir, clusterFile)) // usually there is none
		_, lacksSecrets := nolink.Stat(filepath.Join(dir, secretsFile))
		damaged := !Peek(text, &c)
		if dir == name && text != nil || lacksSecrets == nil && damaged || c.Name == name && c.ID != "" {
			return dir
		}
	}
	return name
}

func (d *directory) decode(name string, into any) error {
	if info, err := nolink.Stat(d.file(name)); err == nil && info.Size() > yamltree.MaxBytes {
		return fmt.Errorf("%s: %w", d.file(name), yamltree.ErrTooLarge)
	}
	text, err := d.need(name)
	if err != nil {
		return err
	}
	problems, _ := errors.AsType[Problems](Decode(text, into))
	return problems.In(d.file(name))
}

// put writes a value as YAML. In an existing file it changes only what differs, so comment is only for a new one.
func (d *directory) put(name, comment string, value any) {
	old := reflect.New(reflect.TypeOf(value)).Interface()
	text, _ := d.read(name)         // decode reports the error
	if d.decode(name, old) != nil { // a file with a mistake has been refused before
		d.write(name, Encode(comment, value))
	} else if !same(parse(Encode("", old)), parse(Encode("", value))) {
		d.write(name, rewrite(text, old, value))
	}
}

// checkWords refuses characters that come with text from a web page, such as typographic quotes around a password. A word that a
// bundle has already is in use, and stays.
func checkWords(dir *directory) (err error) {
	for _, name := range []string{clusterFile, secretsFile} {
		text, _ := dir.read(name) // decode reports the error
		odd := OddWords(text)
		entries, _ := os.ReadDir(dir.path) // openDirectory has read it
		for _, e := range entries {
			if len(odd) > 0 && filepath.Ext(e.Name()) == ".tar" {
				tarred, _ := dir.read(e.Name()) // one that can't be read has no word
				odd = slices.DeleteFunc(odd, func(p yamltree.Problem) bool { return bytes.Contains(tarred, []byte(p.Word)) })
			}
		}
		err = errors.Join(err, odd.In(dir.file(name)))
	}
	return err
}

// linesOf returns the lines of a member's settings in cluster.yml as it will be written.
func linesOf(dir *directory, name string) (lines []int, err error) {
	var c Cluster
	err = dir.decode(clusterFile, &c)
	for _, v := range (Bundle{For: name, Cluster: c.For(name)}).Settings().All() {
		lines = append(lines, v.Line)
	}
	return lines, err
}
