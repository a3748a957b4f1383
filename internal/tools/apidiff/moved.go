package main

import (
	"go/token"
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/exp/apidiff"
)

// A type may move to another package and leave an alias behind. No program notices that. But the library reports every
// use of such a type as changed, and doesn't look into it.

var (
	changed  = regexp.MustCompile(`^\S+: changed from (.*) to (.*)$`)
	typeName = regexp.MustCompile(`\w[\w./-]*`)
)

// onlyMoved reports whether a message about the package at path names the same type twice.
func (r record) onlyMoved(path, message string) bool {
	m := changed.FindStringSubmatch(message)
	resolve := func(name string) string { return r.resolve(path, name) }
	return m != nil && typeName.ReplaceAllStringFunc(m[1], resolve) == typeName.ReplaceAllStringFunc(m[2], resolve)
}

// resolve returns the full name of the type that a name stands for. Other modules can't name an internal package, so
// it doesn't matter which one has the type.
func (r record) resolve(path, name string) string {
	if dot := strings.LastIndex(name, "."); dot >= 0 {
		path, name = name[:dot], name[dot+1:]
	}
	if named := definition(r[path], name); named != nil {
		path, name = named.Obj().Pkg().Path(), named.Obj().Name()
	}
	if internal(path) {
		path = "internal"
	}
	return path + "." + name
}

// definition returns the defined type that has this name in the package, or that the name is an alias of; else nil.
func definition(p *types.Package, name string) *types.Named {
	if p == nil {
		return nil
	}
	object, ok := p.Scope().Lookup(name).(*types.TypeName)
	if !ok {
		return nil
	}
	named, _ := types.Unalias(object.Type()).(*types.Named)
	return named
}

// changesOfMoved compares the fields and methods of the types that are defined in another package on either side.
func changesOfMoved(old, now *types.Package) []apidiff.Change {
	before, after := types.NewPackage(old.Path(), old.Name()), types.NewPackage(now.Path(), now.Name())
	for _, name := range old.Scope().Names() {
		a, b := definition(old, name), definition(now, name)
		if token.IsExported(name) && a != nil && b != nil && (a.Obj().Pkg() != old || b.Obj().Pkg() != now) {
			define(before, name, a)
			define(after, name, b)
		}
	}
	return apidiff.Changes(before, after).Changes
}

// define gives the package a type of that name, with the fields and methods of another.
func define(p *types.Package, name string, like *types.Named) {
	named := types.NewNamed(types.NewTypeName(token.NoPos, p, name, nil), like.Underlying(), nil)
	for method := range like.Methods() {
		s := method.Signature()
		receiver := types.Type(named)
		if _, pointer := s.Recv().Type().(*types.Pointer); pointer {
			receiver = types.NewPointer(named)
		}
		named.AddMethod(types.NewFunc(token.NoPos, p, method.Name(),
			types.NewSignatureType(types.NewParam(token.NoPos, p, "", receiver), nil, nil, s.Params(), s.Results(), s.Variadic())))
	}
	p.Scope().Insert(named.Obj())
}
