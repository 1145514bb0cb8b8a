package lint

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// source is one Go file.
type source struct {
	path string // from the root of the repository, with slashes
	unit string
	test bool
	file *ast.File
}

// unitOf returns the top-level package that a directory belongs to. The rules treat it and the packages below it as one
// unit. Its path has one element, two below cmd and internal, and three below the groups of internal.
func unitOf(dir string) string {
	words, length := strings.Split(dir, "/"), 1
	if words[0] == "cmd" || words[0] == "internal" {
		length = 2
		if len(words) > 1 && slices.Contains([]string{"core", "server", "lab", "sys", "testing", "preload"}, words[1]) {
			length = 3
		}
	}
	return strings.Join(words[:min(length, len(words))], "/")
}

// belongsTo reports whether the file is part of a package or of its subpackages. Below the main package of a subject, such as
// internal/core/tables, are the subject's other packages, which do not count.
func (s *source) belongsTo(pkg string) bool {
	if layer := path.Dir(pkg); layer == "internal/core" || layer == "internal/server" {
		return path.Dir(s.path) == pkg
	}
	return within(s.path, pkg)
}

func (s *source) imports() []string {
	all := make([]string, len(s.file.Imports))
	for i, spec := range s.file.Imports {
		all[i], _ = strconv.Unquote(spec.Path.Value) // the parser has judged it
	}
	return all
}

// read parses every Go file of a tree, whatever its build tags say. testdata, hidden directories and other
// modules are not looked at.
func read(tree fs.FS) (all []source, err error) {
	files := token.NewFileSet()
	err = fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && (d.Name() == "testdata" || d.Name() == "vendor" || strings.HasPrefix(d.Name(), ".") || strings.HasPrefix(d.Name(), "_") || isModule(tree, name)) {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		b, err := fs.ReadFile(tree, name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // an editor's file that has gone since the directory was read
		}
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(files, name, b, parser.ParseComments)
		if err != nil {
			return err
		}
		all = append(all, source{path: name, unit: unitOf(path.Dir(name)), test: strings.HasSuffix(name, "_test.go"), file: f})
		return nil
	})
	return all, err
}

func isModule(tree fs.FS, dir string) bool {
	_, err := fs.Stat(tree, path.Join(dir, "go.mod"))
	return err == nil
}
