//go:build long

package e2e

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/testing/manual"
)

// Every Go example compiles, returns no error, and prints what its comments say, if they say anything. An example is the body
// of a function that has ctx, heap and err. The examples of a page run in order on one cluster. All are linked into one
// program, because linking is the slow part.
func TestPagesGo(t *testing.T) {
	t.Parallel()
	blocks := manual.OfKind(t, "../..", "go")
	dir := t.TempDir()
	program := filepath.Join(dir, "examples")
	writeExample(t, program+".go", goProgram(t, blocks))
	if out, err := exec.Command("go", "build", "-o", program, program+".go").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for page, blocks := range manual.ByPage(blocks) {
		t.Run(page, func(t *testing.T) {
			var l *live
			env := os.Environ()
			if slices.ContainsFunc(blocks, func(b manual.Block) bool { return strings.Contains(b.Text(), "mem.Open") }) {
				h := host(t, "-n", "3")
				l, env = h.live, append(env, ctlsock.SocketEnv+"="+h.socket(0))
			} else {
				t.Parallel()
				l = start(t, "-n", "3", "--timeout", "1m")
			}
			node := l.do("nodes").Nodes[0]
			for _, b := range blocks {
				l.setUp(b)
				cmd := exec.CommandContext(within(t, 2*time.Minute), program, b.String(), node.Address, node.HTTP)
				cmd.Dir, cmd.Env = l.dir, env
				var want, log strings.Builder
				for _, m := range printsPattern.FindAllStringSubmatch(b.Text(), -1) {
					want.WriteString(m[1] + "\n")
				}
				cmd.Stderr = &log
				if out, err := cmd.Output(); err != nil {
					t.Errorf("%s: %v\n%s%s", b, err, out, &log)
				} else if want.Len() > 0 && string(out) != want.String() {
					t.Errorf("%s prints\n%sbut its comments say\n%s%s", b, out, &want, &log)
				}
			}
		})
	}
}

// goImports are the packages that an example can use, each with a name that keeps the import in use.
var goImports = []string{
	"bufio.NewReader", "bytes.Equal", "cmp.Less[int]", "context.Background", "crypto/rand.Read", "crypto/sha256.New",
	"encoding/base64.StdEncoding", "maps.Clone[map[int]int]",
	"encoding/binary.LittleEndian", "encoding/json.Marshal", "errors.New", "fmt.Println", "io.EOF", "log.Println",
	"net/http.Get", "os.Args", "slices.Max[[]int]", "strconv.Itoa", "strings.Cut", "sync.OnceFunc", "sync/atomic.AddInt64", "time.Now",
	"golang.org/x/mod/sumdb/note.Open", "golang.org/x/mod/sumdb/tlog.ParseHash",
	"dmalloc/certs.Load", "dmalloc/client.Dial", "dmalloc/client/copy.Open", "dmalloc/client/mem.Open", "dmalloc/message.CodeOf",
}

const goMain = `
func main() {
	ctx := context.Background()
	heap, err := client.Dial(ctx, os.Args[2])
	if err == nil {
		defer heap.Close()
		err = examples[os.Args[1]](ctx, heap)
	}
	if err != nil {
		log.Fatal(err)
	}
}
`

// goProgram returns the source of a program that takes the position of an example and the two addresses of a node.
func goProgram(t *testing.T, blocks []manual.Block) string {
	var imports, rest strings.Builder
	for _, name := range goImports {
		fmt.Fprintf(&imports, "import %q\n", name[:strings.LastIndex(name, ".")])
		fmt.Fprintf(&rest, "var _ = %s\n", name[strings.LastIndex(name, "/")+1:])
	}
	rest.WriteString(goMain + "var examples = map[string]func(context.Context, *client.Conn) error{\n")
	addresses := strings.NewReplacer("127.0.0.1:7000", `"+os.Args[2]+"`, "localhost:7000", `"+os.Args[2]+"`,
		"127.0.0.1:8000", `"+os.Args[3]+"`, "localhost:8000", `"+os.Args[3]+"`)
	for _, b := range blocks {
		body, err := withChecks(b.Text())
		if err != nil {
			t.Errorf("%s: %v", b, err)
		}
		fmt.Fprintf(&rest, "%q: func(ctx context.Context, heap *client.Conn) (err error) {{\n//line %s\n%s}\nreturn nil\n},\n",
			b, b, addresses.Replace(body))
	}
	return "package main\n" + imports.String() + rest.String() + "}\n"
}

// withChecks adds what examples leave out for brevity: a use of each variable, and a check after each assignment to err that
// the example does not check itself. Line numbers do not change.
func withChecks(body string) (string, error) {
	const head = "package p; func _() {"
	text := head + body + "}"
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		return "", err
	}
	offset := func(p token.Pos) int { return int(p-file.FileStart) - len(head) }
	checksErr := regexp.MustCompile(`^(if|switch)\b[^=]*\berr\b( [!=]=|[,)])`)
	next := ""
	for _, statement := range slices.Backward(file.Decls[0].(*ast.FuncDecl).Body.List) {
		start, end := offset(statement.Pos()), offset(statement.End())
		added := ""
		if assignment, ok := statement.(*ast.AssignStmt); ok {
			for _, left := range assignment.Lhs {
				switch name, ok := left.(*ast.Ident); {
				case !ok || name.Name == "_":
				case name.Name == "err" && !checksErr.MatchString(next):
					added += "; if err != nil { return fmt.Errorf(\"%s: %w\", " + fmt.Sprintf("%q", body[start:end]) + ", err) }"
				default:
					added += "; _ = " + name.Name
				}
			}
		}
		next = body[start:end]
		body = body[:end] + added + body[end:]
	}
	return body, nil
}

// An error that an example ignores must fail its test, even if a later statement overwrites it.
func TestPagesGoChecksErrors(t *testing.T) {
	for body, want := range map[string]int{
		"a, err := f()\nerr = g(a)\n":                 2,
		"err = f()\nif err != nil {\n}\n":             0,
		"err = f()\nif errors.Is(err, io.EOF) {\n}\n": 0,
		"err = f()\nif err := g(); err != nil {\n}\n": 1,
	} {
		got, err := withChecks(body)
		if err != nil || strings.Count(got, "return fmt.Errorf") != want || strings.Count(got, "\n") != strings.Count(body, "\n") {
			t.Errorf("withChecks(%q) = %q, %v; want %d checks", body, got, err, want)
		}
	}
}

// printsPattern matches a comment that gives a line of a program's output.
var printsPattern = regexp.MustCompile(`(?m)(?:#|//) prints (.*)$`)

// The C and Python programs run on cluster memory, print what their comments say, and exit without an error or a warning.
// Each starts on the next node while the earlier ones are still running, and gets an empty line when all have printed.
// A program that calls dm_rank runs as three ranks.
func TestPagesPrograms(t *testing.T) {
	needsProgram(t, "python3")
	h := host(t, "-n", "3")
	var running []*process
	for i, b := range append(manual.OfKind(t, "../..", "python"), manual.OfKind(t, "../..", "c")...) {
		h.setUp(b)
		dir := t.TempDir()
		command := []string{"--shm", "--", "python3", filepath.Join(dir, "example.py")}
		if b.Kind == "c" {
			command = []string{"--", compileExample(t, dir, b)}
			if strings.Contains(b.Text(), "dm_rank()") {
				command = append([]string{"-n", "3"}, command...)
			}
		} else {
			writeExample(t, command[len(command)-1], b.Text())
		}
		p := h.begin(i%3, append([]string{binary, "run"}, command...)...)
		for _, want := range printsPattern.FindAllStringSubmatch(b.Text(), -1) {
			if got := p.line(); got != want[1] {
				t.Errorf("%s prints %q, want %q", b, got, want[1])
			}
		}
		running = append(running, p)
	}
	for _, p := range slices.Backward(running) {
		p.tell("")
		if err := p.cmd.Wait(); err != nil || p.said() != "" {
			t.Errorf("%v: %v\n%s", p.cmd.Args, err, p.said())
		}
	}
}

// compileExample builds a C example with the commands that docs/programs.md gives, and returns the executable.
func compileExample(t *testing.T, dir string, b manual.Block) string {
	writeExample(t, filepath.Join(dir, "example.c"), b.Text())
	cmd := exec.Command("sh", "-ec", `"$0" preload --header > dmalloc.h; cc -Wall -Werror -I. -o example example.c $("$0" preload)`, binary)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), libraryCache())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", b, err, out)
	}
	return filepath.Join(dir, "example")
}

func writeExample(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
