package exports

import (
	"bytes"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Load reads the export data of the packages that match the patterns and that other modules can import.
func Load(t *testing.T, patterns ...string) (all []*types.Package) {
	t.Helper()
	var problem bytes.Buffer
	// Each line has a package's path, its export file, and the word "library" if it matches a pattern, has code, and is no
	// command.
	const row = `{{.ImportPath}}|{{.Export}}|{{if and (not .DepOnly) .GoFiles (ne .Name "main")}}library{{end}}`
	args := append([]string{"list", "-export", "-deps", "-f", row}, patterns...)
	list := exec.CommandContext(t.Context(), "go", args...)
	list.Stderr = &problem
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, &problem)
	}

	files := map[string]string{} // the export data of each package, including dependencies
	var paths []string
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), "|")
		path := fields[0]
		files[path] = fields[1]
		if fields[2] == "library" && !strings.Contains(path, "/internal/") {
			paths = append(paths, path)
		}
	}

	open := func(path string) (io.ReadCloser, error) { return os.Open(files[path]) }
	from := importer.ForCompiler(token.NewFileSet(), "gc", open)
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}
