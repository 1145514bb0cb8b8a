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
	const row = `{{.ImportPath}}|{{.Export}}|{{if and (not .DepOnly) .GoFiles (ne .Name "main")}}library{{end}}`
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-export", "-deps", "-f", row}, patterns...)...)
	list.Stderr = &problem
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, &problem)
	}
	files := map[string]string{}
	var paths []string
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSpace(line), "|")
		files[f[0]] = f[1]
		if f[2] == "library" && !strings.Contains(f[0], "/internal/") {
			paths = append(paths, f[0])
		}
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}
