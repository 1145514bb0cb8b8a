package replay

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// This file builds testdata/recorder inside the source tree of a release, and talks to it.

// release says where to find the parts of a release that the recorder needs.
type release struct {
	commit  string
	adapter string // the file in testdata/recorder for its API
	// moved has pairs of import paths: the one in the recorder's source, and the one in this release.
	moved []string
	// gateFile and gate name the declarations with which a node keeps requests out of the log. They are unexported, so they are
	// copied into the recorder.
	gateFile string
	gate     []string
}

var (
	atTopLevel = []string{
		"dmalloc/internal/core/cluster/", "dmalloc/",
		"dmalloc/internal/core/company", "dmalloc/company",
	}
	directlyInCore = []string{
		"dmalloc/internal/core/cluster/", "dmalloc/internal/core/",
		"dmalloc/internal/core/snapshots/", "dmalloc/internal/core/",
	}
)

// releases has each release under its newest format.
var releases = map[int]release{
	3: {"d76dfbd9", "release3.go", atTopLevel, "node/handle.go", []string{"malformed"}},
	4: {"fef0197f", "release4.go", atTopLevel, "node/handle.go", []string{"malformed"}},
	5: {"6d5d00b6", "release5.go", directlyInCore, "node/format.go", []string{"beyond", "logsMore"}},
	6: {"43da12dc", "release6.go", directlyInCore, "node/format.go", []string{"formatFor", "logsMore"}},
	7: {"a87b170f", "release7.go", directlyInCore, "node/format.go", []string{"formatFor", "acksAndReceiptsFormat"}},
	8: {"c11b42c8", "release7.go", nil, "node/format.go", []string{"formatFor"}},
	9: {"b5008c88", "release7.go", nil, "internal/server/cluster/upgrade/format.go", []string{"formatFor"}},
}

// build extracts the release from the git history, with its own go.mod, and returns the path of its recorder.
func (r release) build(t *testing.T) string {
	tree := t.TempDir()
	archive := filepath.Join(tree, "source.tar")
	run(t, "../../..", "git", "archive", "--output", archive, r.commit)
	run(t, tree, "tar", "-xf", archive)

	files := map[string]string{
		"main.go":    readFile(t, "testdata/recorder/main.go"),
		"adapter.go": readFile(t, filepath.Join("testdata/recorder", r.adapter)),
		"gate.go":    r.gateSource(t, tree),
	}
	dir := filepath.Join(tree, "recorder")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, source := range files {
		source = strings.NewReplacer(r.moved...).Replace(source)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	run(t, dir, "go", "build", "-trimpath", "-buildvcs=false", "-o", "recorder")
	return filepath.Join(dir, "recorder")
}

// gateSource returns a Go file with the declarations r.gate from the release's source tree.
func (r release) gateSource(t *testing.T, tree string) string {
	source := readFile(t, filepath.Join(tree, r.gateFile))
	file, err := parser.ParseFile(token.NewFileSet(), r.gateFile, source, 0)
	if err != nil {
		t.Fatal(err)
	}

	var body string
	for _, d := range file.Decls {
		if slices.Contains(r.gate, nameOf(d)) {
			body += source[d.Pos()-file.FileStart:d.End()-file.FileStart] + "\n"
		}
	}

	head := "package main\n"
	for _, path := range []string{"fmt", "dmalloc/message", "dmalloc/internal/core/cluster/directory"} {
		if strings.Contains(body, filepath.Base(path)+".") {
			head += fmt.Sprintf("import %q\n", path)
		}
	}
	return head + body
}

// nameOf returns the name of a function, or the first name in a declaration of constants or variables.
func nameOf(d ast.Decl) string {
	switch d := d.(type) {
	case *ast.FuncDecl:
		return d.Name.Name
	case *ast.GenDecl:
		if values, ok := d.Specs[0].(*ast.ValueSpec); ok {
			return values.Names[0].Name
		}
	}
	return ""
}

func readFile(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func run(t *testing.T, dir, program string, args ...string) {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// request, proposal and response mirror the types in testdata/recorder/main.go.
type request struct {
	Start   *startFrom
	Recover uint64
	Propose *proposal
	Inspect bool
}

type startFrom struct {
	start
	Snapshot []byte
}

type proposal struct {
	Index    uint64
	Format   int
	Header   message.Batch
	Messages [][]byte
}

type response struct {
	Admitted []bool
	Entry    []byte
	Replies  [][]byte
	Texts    []string
	Roots    []string
	Checksum string
	Snapshot []byte
}

// recorder is the process that runs a release's state machines.
type recorder struct {
	cmd    *exec.Cmd
	in     *json.Encoder
	out    *json.Decoder
	stderr bytes.Buffer
}

// startRecorder builds and starts the recorder of a release. It runs until the test ends.
func startRecorder(t *testing.T, format int) *recorder {
	source, known := releases[format]
	if !known {
		t.Fatalf("no release of format %d is known; add it to the table releases", format)
	}

	r := &recorder{cmd: exec.CommandContext(t.Context(), source.build(t))}
	r.cmd.Stderr = &r.stderr
	in, err := r.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := r.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.cmd.Wait() }) // the end of the test's context has killed it

	r.in, r.out = json.NewEncoder(in), json.NewDecoder(out)
	return r
}

func (r *recorder) call(q request) (a response, err error) {
	if err := r.in.Encode(q); err != nil {
		return a, err
	}
	if err := r.out.Decode(&a); err != nil {
		exit := r.cmd.Wait()
		return a, fmt.Errorf("the recorder has ended: %v\n%s", exit, &r.stderr)
	}
	return a, nil
}
