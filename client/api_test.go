package client_test

import (
	"errors"
	"flag"
	"fmt"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/testing/exports"
	"dmalloc/internal/testing/slow"
)

var rewrite = flag.Bool("rewrite", false, "add the documented API to testdata/api.txt, at a release")

const apiFile = "testdata/api.txt"

// A program that follows the manual of a release must keep compiling. api.txt lists the documented names of all releases with their
// types, one per line; documentedAPI has the rule that selects them. A type may move to another package if an alias stays, and a
// method may move into an embedded type. Other names, and those added since the last release, may change.
func TestAPI(t *testing.T) {
	slow.Skip(t)
	packages := exports.Load(t, "dmalloc/client/...", "dmalloc/certs", "dmalloc/message")
	names := aliases(packages)
	have := map[string]bool{}
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			for _, line := range describe(p.Scope().Lookup(name)) {
				have[names.Replace(line+" ")] = true
			}
		}
	}

	text, err := os.ReadFile(apiFile)
	if err != nil && !(*rewrite && errors.Is(err, os.ErrNotExist)) {
		t.Fatal(err)
	}
	var pinned []string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		pinned = append(pinned, line)
		if !have[names.Replace(line+" ")] {
			t.Errorf("removed, or its type has changed: %s", line)
		}
	}

	if *rewrite && !t.Failed() {
		for _, x := range documentedAPI(packages, readManual(t)) {
			pinned = append(pinned, describe(x)...)
		}
		slices.Sort(pinned)
		text := strings.Join(slices.Compact(pinned), "\n") + "\n"
		if err := os.WriteFile(apiFile, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// byName qualifies a type by its package's name, because programs do not depend on the import path of an aliased type.
func byName(p *types.Package) string { return p.Name() }

// aliases returns a replacer that substitutes the name of its target for the name of each type alias.
func aliases(packages []*types.Package) *strings.Replacer {
	var pairs []string
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if a, ok := p.Scope().Lookup(name).(*types.TypeName); ok && a.IsAlias() {
				from, to := p.Name()+"."+name, types.TypeString(types.Unalias(a.Type()), byName)
				if alias, ok := a.Type().(*types.Alias); ok && alias.TypeParams().Len() > 0 { // the type arguments follow the name
					to, _, _ = strings.Cut(to, "[")
					pairs = append(pairs, from+"[", to+"[")
					continue
				}
				for _, end := range []string{" ", ",", ")", "]", "}", "."} { // and not in a longer name
					pairs = append(pairs, from+end, to+end)
				}
			}
		}
	}
	return strings.NewReplacer(pairs...)
}

// describe returns the lines of api.txt for a name that a package declares. Those of a type include its fields and methods.
func describe(x types.Object) (lines []string) {
	if !x.Exported() {
		return nil
	}
	name := x.Name()
	add := func(format string, args ...any) {
		lines = append(lines, strings.TrimSpace(x.Pkg().Name()+": "+fmt.Sprintf(format, args...)))
	}

	switch x := x.(type) {
	case *types.Const:
		value := ""
		// The values of constants with a named type are part of the protocol. The others are limits, which may change.
		if n, ok := types.Unalias(x.Type()).(*types.Named); ok && isOurs(n.Obj()) {
			value = " = " + x.Val().String()
		}
		add("const %s %s%s", name, typeText(x.Type()), value)
	case *types.Var:
		add("var %s %s", name, typeText(x.Type()))
	case *types.Func:
		add("func %s%s", name, typeText(x.Type()))
	case *types.TypeName:
		switch u := x.Type().Underlying().(type) {
		case *types.Struct:
			add("type %s struct", name)
			for i := range u.NumFields() {
				if f := u.Field(i); isPublicField(f) {
					add("field %s.%s %s %s", name, f.Name(), typeText(f.Type()), u.Tag(i))
				}
			}
		case *types.Interface: // adding a method breaks existing implementations
			add("type %s interface of %d methods", name, u.NumMethods())
		default:
			add("type %s %s", name, typeText(u))
		}
		for _, m := range publicMethods(x.Type()) {
			add("method %s.%s%s", name, m.Obj().Name(), typeText(m.Type()))
		}
	}
	return lines
}

// typeText formats a type for api.txt. It omits parameter names, on which callers do not depend.
func typeText(t types.Type) string {
	f, ok := t.(*types.Signature)
	if !ok {
		return types.TypeString(t, byName)
	}
	list := func(all *types.Tuple) string {
		var words []string
		for v := range all.Variables() {
			words = append(words, typeText(v.Type()))
		}
		return "(" + strings.Join(words, ", ") + ")"
	}
	text := list(f.Params()) + " " + list(f.Results())
	if f.Variadic() {
		text += " variadic"
	}
	return text
}
