package limits

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// constants evaluates constant expressions in the program's source. It reads unexported constants too, so each limit can
// stay beside the code that enforces it.
type constants struct {
	mu      sync.Mutex
	files   *token.FileSet
	sources map[string][]string // file names by import path
	checked map[string]*types.Package
}

var loadConstants = sync.OnceValues(func() (*constants, error) {
	// Limits refer to no other packages than these, and the type checker tolerates imports that it cannot find.
	out, err := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,CgoFiles", "dmalloc/...", "time", "math", "crypto/sha256").Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	c := &constants{files: token.NewFileSet(), sources: map[string][]string{}, checked: map[string]*types.Package{}}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var p struct {
			ImportPath, Dir   string
			GoFiles, CgoFiles []string
		}
		if err := list.Decode(&p); err != nil {
			return nil, err
		}
		for _, name := range append(p.GoFiles, p.CgoFiles...) {
			c.sources[p.ImportPath] = append(c.sources[p.ImportPath], filepath.Join(p.Dir, name))
		}
	}
	return c, nil
})

// Import implements types.Importer. The caller holds c.mu.
func (c *constants) Import(path string) (*types.Package, error) {
	if p := c.checked[path]; p != nil {
		return p, nil
	}
	if c.sources[path] == nil {
		return nil, fmt.Errorf("package %s is not listed", path)
	}
	var files []*ast.File
	for _, name := range c.sources[path] {
		f, err := parser.ParseFile(c.files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	cfg := types.Config{Importer: c, IgnoreFuncBodies: true, FakeImportC: true, Error: func(error) {}}
	c.checked[path], _ = cfg.Check(path, c.files, files, nil)
	return c.checked[path], nil
}

// packageOf type-checks the package in a directory of this module.
func packageOf(t *testing.T, dir string) *types.Package {
	t.Helper()
	c, err := loadConstants()
	if err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p, err := c.Import("dmalloc/" + dir)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// evaluate returns the value of "DIRECTORY EXPRESSION", such as "message MaxSnapshots/2".
func evaluate(t *testing.T, source string) int {
	t.Helper()
	dir, expression, _ := strings.Cut(source, " ")
	// Imports belong to a file's scope, so a copy of the package's scope gets the one that limits share.
	p := types.NewPackage("dmalloc/"+dir, "limits")
	p.Scope().Insert(types.NewPkgName(token.NoPos, p, "message", packageOf(t, "message")))
	declared := packageOf(t, dir).Scope()
	for _, name := range declared.Names() {
		if c, ok := declared.Lookup(name).(*types.Const); ok {
			p.Scope().Insert(types.NewConst(token.NoPos, p, name, c.Type(), c.Val()))
		}
	}
	v, err := types.Eval(token.NewFileSet(), p, token.NoPos, expression)
	if err != nil || v.Value == nil {
		t.Fatalf("%q is not a constant: %v", source, err)
	}
	n, exact := constant.Int64Val(constant.ToInt(v.Value))
	if !exact {
		t.Fatalf("%q is %v, which is not an integer", source, v.Value)
	}
	return int(n)
}
