// Command apidiff compares the exported names of every package that another module can import, between two commits.
//
//	apidiff write FILE       records those of the module in the current directory
//	apidiff compare OLD NEW  prints the incompatible changes between two records, one a line
//
// The comparison is golang.org/x/exp/apidiff's, with one addition: see moved.go.
package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

const module = "github.com/pgregent/regent/"

func main() {
	err := errors.New("usage: apidiff write FILE | apidiff compare OLD NEW")
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "write":
		err = write(args[1])
	case len(args) == 3 && args[0] == "compare":
		err = compare(args[1], args[2])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func write(file string) error {
	loaded, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps},
		module+"...")
	if err != nil {
		return err
	}
	var importable []*types.Package
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return p.Errors[0]
		}
		if p.Name != "main" && !internal(p.PkgPath) && slices.ContainsFunc(p.Types.Scope().Names(), token.IsExported) {
			importable = append(importable, p.Types)
		}
	}
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	// An empty file set keeps the paths of the sources out of the record.
	if err := errors.Join(gcexportdata.WriteBundle(packer, token.NewFileSet(), importable), packer.Close()); err != nil {
		return err
	}
	return os.WriteFile(file, packed.Bytes(), 0o644)
}

func internal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// record maps import paths to packages.
type record map[string]*types.Package

func read(file string) (record, error) {
	packed, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	bundle, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	all, err := gcexportdata.ReadBundle(bundle, token.NewFileSet(), map[string]*types.Package{})
	r := record{}
	for _, p := range all {
		r[p.Path()] = p
	}
	return r, err
}

func compare(oldFile, newFile string) error {
	before, err := read(oldFile)
	if err != nil {
		return err
	}
	after, err := read(newFile)
	if err != nil {
		return err
	}
	var breaks []string
	for path, old := range before {
		short := strings.TrimPrefix(path, module)
		if after[path] == nil {
			breaks = append(breaks, short+": removed")
			continue
		}
		for _, c := range append(apidiff.Changes(old, after[path]).Changes, changesOfMoved(old, after[path])...) {
			if !c.Compatible && !after.onlyMoved(path, c.Message) {
				breaks = append(breaks, short+"."+strings.ReplaceAll(c.Message, module, ""))
			}
		}
	}
	slices.Sort(breaks)
	for _, line := range slices.Compact(breaks) {
		fmt.Println(line)
	}
	return nil
}
