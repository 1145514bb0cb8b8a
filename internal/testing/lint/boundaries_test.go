package lint

import (
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"
)

// hostAdapter is the type in package node that implements service.Host.
const hostAdapter = "host"

// nodeHolders reports the types in package node that contain a Node or the adapter, and so can reach every private field.
// Other packages need no check: the imports rule keeps them from importing node.
func nodeHolders(all []source) (complaints []string) {
	for _, s := range all {
		if s.test || path.Dir(s.path) != "node" {
			continue
		}
		for _, t := range s.types() {
			if t.Name.Name != "Node" && t.Name.Name != hostAdapter && containsNode(t.Type) {
				complaints = append(complaints, fmt.Sprintf("%s: %s holds the whole Node; make it a service below internal/server that uses service.Host", s.path, t.Name.Name))
			}
		}
	}
	return complaints
}

func containsNode(typ ast.Expr) (found bool) {
	ast.Inspect(typ, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr, *ast.FuncType: // message.Node is another type, and a parameter is not stored
			return false
		case *ast.Field:
			found = found || containsNode(n.Type)
			return false
		case *ast.Ident:
			found = found || n.Name == "Node" || n.Name == hostAdapter
		}
		return true
	})
	return found
}

// nodeTests are the packages whose test binaries may contain package node. Linking one such binary costs as much processor time as
// running dozens of cluster tests.
var nodeTests = []string{"cmd/dmalloc", "internal/daemon", "internal/e2e", "internal/integration", "node"}

// clusterTests reports each other package whose tests import node, directly or through other packages.
func clusterTests(all []source) (complaints []string) {
	imported, tested := map[string][]string{}, map[string]bool{} // by directory; the first without the imports of tests
	for _, s := range all {
		if dir := path.Dir(s.path); s.test {
			tested[dir] = true
		} else {
			imported[dir] = append(imported[dir], s.imports()...)
		}
	}
	known := map[string]bool{module + "/node": true}
	var linksNode func(string) bool
	linksNode = func(name string) bool {
		if _, ok := known[name]; !ok && within(name, module) {
			known[name] = false // a cycle ends here
			known[name] = slices.ContainsFunc(imported[strings.TrimPrefix(name, module+"/")], linksNode)
		}
		return known[name]
	}
	for _, s := range all {
		dir := path.Dir(s.path)
		if i := slices.IndexFunc(s.imports(), linksNode); i >= 0 && tested[dir] && !slices.Contains(nodeTests, dir) {
			complaints = append(complaints, fmt.Sprintf("%s: imports %s, so the test binary of %s contains a node; move the tests to internal/integration", s.path, s.imports()[i], dir))
		}
	}
	return complaints
}

// featureImports reports imports of a feature by another package below parent. The features are the packages directly below
// parent that parent/features imports.
func featureImports(all []source, parent string) (complaints []string) {
	list := parent + "/features"
	isFeature := map[string]bool{}
	for _, s := range all {
		if !s.test && path.Dir(s.path) == list {
			for _, imported := range s.imports() {
				isFeature[imported] = path.Dir(imported) == module+"/"+parent
			}
		}
	}
	for _, s := range all {
		for _, imported := range s.imports() {
			if isFeature[imported] && !s.test && within(s.path, parent) && path.Dir(s.path) != list {
				complaints = append(complaints, fmt.Sprintf("%s: imports the feature %s; move what both need to %s or below %[3]s/internal", s.path, imported, parent))
			}
		}
	}
	return complaints
}

// types returns the type declarations of a file.
func (s *source) types() (all []*ast.TypeSpec) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		if t, ok := n.(*ast.TypeSpec); ok {
			all = append(all, t)
		}
		return true
	})
	return all
}
