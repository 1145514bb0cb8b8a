package client_test

import (
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file selects the names that a release pins.

// forCluster lists the types that serve the cluster's own processes: their part of the client, and the wire protocol. They are not
// pinned, and neither is any field or method that mentions one.
var forCluster = []string{"client.ForCommands", "rpc.Client", "memory.Client", "kv.Store", "control.Way", "message.Message", "message.Spec"}

// documentedAPI returns the names that the manual shows, the client's types and, transitively, the types that all those expose,
// with their constants. An exposed type is returned under every name by which a program can refer to it.
func documentedAPI(packages []*types.Package, m manual) []types.Object {
	var all []types.Object
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if x := p.Scope().Lookup(name); x.Exported() {
				all = append(all, x)
			}
		}
	}

	isRoot := func(x types.Object) bool { return m.shows(x) || qualified(x) == "client.Conn" }
	exposed := exposedTypes{}
	for _, x := range all {
		if isRoot(x) {
			exposed.add(x.Type())
		}
	}

	return slices.DeleteFunc(all, func(x types.Object) bool {
		switch x.(type) {
		case *types.TypeName, *types.Const:
			return !isRoot(x) && !exposed.has(x.Type())
		}
		return !isRoot(x)
	})
}

// exposedTypes is a set of this module's named types.
type exposedTypes map[*types.TypeName]bool

func (e exposedTypes) has(t types.Type) bool {
	n, ok := types.Unalias(t).(*types.Named)
	return ok && e[n.Obj()]
}

// add adds the types that t mentions, and those that their fields and methods expose.
func (e exposedTypes) add(t types.Type) {
	for _, n := range mentioned(t) {
		if e[n.Obj()] || !isOurs(n.Obj()) {
			continue
		}
		e[n.Obj()] = true
		e.add(n.Underlying())
		for _, m := range publicMethods(n) {
			e.add(m.Type())
		}
	}
}

// mentioned returns the named types that appear in t. It does not look into their definitions.
func mentioned(t types.Type) (all []*types.Named) {
	var parts []types.Type
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		all = append(all, t.Origin())
		parts = slices.Collect(t.TypeArgs().Types())
	case *types.Map:
		parts = []types.Type{t.Key(), t.Elem()}
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		parts = []types.Type{t.Elem()}
	case *types.Signature:
		parts = []types.Type{t.Params(), t.Results()}
	case *types.Tuple:
		for v := range t.Variables() {
			parts = append(parts, v.Type())
		}
	case *types.Struct:
		for f := range t.Fields() {
			if isPublicField(f) {
				parts = append(parts, f.Type())
			}
		}
	}

	for _, part := range parts {
		all = append(all, mentioned(part)...)
	}
	return all
}

// isPublicField reports whether a field of an exposed type is pinned. The clients of the features that Heap embeds are not, because
// programs call their methods on the Heap.
func isPublicField(f *types.Var) bool {
	isFeatureClient := f.Embedded() && strings.HasSuffix(f.Name(), "Client")
	return f.Exported() && !isFeatureClient && !servesCluster(f.Type())
}

// publicMethods returns the methods of an exposed type that are pinned, including the promoted ones.
func publicMethods(t types.Type) (all []*types.Selection) {
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for m := range types.NewMethodSet(t).Methods() {
		receiver := m.Obj().(*types.Func).Signature().Recv()
		if m.Obj().Exported() && !servesCluster(receiver.Type()) && !servesCluster(m.Type()) {
			all = append(all, m)
		}
	}
	return all
}

func servesCluster(t types.Type) bool {
	return slices.ContainsFunc(mentioned(t), func(n *types.Named) bool {
		return isOurs(n.Obj()) && slices.Contains(forCluster, qualified(n.Obj()))
	})
}

func isOurs(x types.Object) bool {
	return x.Pkg() != nil && strings.HasPrefix(x.Pkg().Path(), "dmalloc/")
}

func qualified(x types.Object) string { return x.Pkg().Name() + "." + x.Name() }

// manual is the set of Go names that the manual shows: qualified ones such as client.Dial, and bare ones such as `Dial`.
type manual map[string]bool

var (
	qualifiedName = regexp.MustCompile(`\b[a-z]+\.[A-Z]\w*`)
	bareName      = regexp.MustCompile("`([A-Z]\\w*)[`(.]")
)

// shows reports whether the manual shows x. A bare name stands for one of package client.
func (m manual) shows(x types.Object) bool {
	return m[qualified(x)] || (x.Pkg().Name() == "client" && m[x.Name()])
}

// readManual reads README.md, the pages under docs and the examples. It skips the design documents, which describe the
// implementation.
func readManual(t *testing.T) manual {
	files := []string{"../README.md"}
	for _, root := range []string{"../docs", "../client", "../certs", "../message"} {
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			isPage := root == "../docs" && filepath.Ext(path) == ".md" && !strings.HasPrefix(path, "../docs/design/")
			if isPage || filepath.Base(path) == "example_test.go" {
				files = append(files, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	m := manual{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range qualifiedName.FindAll(text, -1) {
			m[string(name)] = true
		}
		for _, match := range bareName.FindAllSubmatch(text, -1) {
			m[string(match[1])] = true
		}
	}
	return m
}
