package limits

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// program is the executable under test.
var program string

// The caps on each process in TestLimits. Processor time, unlike the clock, does not depend on what else the machine does.
const (
	cappedKiB     = 768 << 10
	cappedSeconds = 60
)

// refusal is an error as a user sees it. It is zero if the request succeeded.
type refusal struct {
	status  int // of HTTP; 0 in the shell
	code    string
	message string
}

// answer is the part of the shell's and HTTP's JSON that the tests read.
type answer struct {
	Error   struct{ Code, Message string }
	Address string
	Blocks  []struct{ Company int }
	Nodes   []struct{ State, HTTP string }
}

// user makes the requests of TestLimits on a cluster of its own.
type user struct {
	t       *testing.T
	dir     string
	in      io.Writer
	out     *bufio.Scanner
	address string         // of node 0's HTTP
	made    map[string]int // how many things of each kind exist: see upTo
}

// command runs the program in the user's directory, under the caps, which its child processes inherit.
func (u *user) command(args ...string) *exec.Cmd {
	script := fmt.Sprintf(`ulimit -d %d && ulimit -t %d && exec "$@"`, cappedKiB, cappedSeconds)
	cmd := exec.Command("sh", append([]string{"-c", script, "sh", program}, args...)...)
	cmd.Dir, cmd.Env = u.dir, append(os.Environ(), "HOME="+u.dir, "TMPDIR="+u.dir)
	return cmd
}

// do sends a line to the shell and reads its answer.
func (u *user) do(line string) (a answer) {
	u.t.Helper()
	if _, err := fmt.Fprintln(u.in, line); err != nil || !u.out.Scan() {
		u.t.Fatalf("the shell did not answer %.200q: %v, %v", line, err, u.out.Err())
	}
	var other *json.UnmarshalTypeError // another command has a member of the same name
	if err := json.Unmarshal(u.out.Bytes(), &a); err != nil && !errors.As(err, &other) {
		u.t.Fatalf("%.200s: %v", u.out.Text(), err)
	}
	return a
}

// shell runs a command.
func (u *user) shell(format string, args ...any) refusal {
	u.t.Helper()
	a := u.do(fmt.Sprintf(format, args...))
	return refusal{code: a.Error.Code, message: a.Error.Message}
}

// count runs a command and returns the length of a list in its answer.
func (u *user) count(command, list string) int {
	u.t.Helper()
	u.must(command)
	var members map[string]any
	if err := json.Unmarshal(u.out.Bytes(), &members); err != nil {
		u.t.Fatal(err)
	}
	items, _ := members[list].([]any)
	return len(items)
}

// must runs commands that have to succeed.
func (u *user) must(commands ...string) {
	u.t.Helper()
	for _, c := range commands {
		if r := u.shell("%s", c); r.code != "" {
			u.t.Fatalf("%.200s: %+v", c, r)
		}
	}
}

// open sends a request on a connection of its own, which stays open until the test ends or the caller closes it. Like curl,
// it reads an answer that comes before the whole body is sent.
func (u *user) open(method, path string, body io.Reader, size int, header ...string) (refusal, net.Conn) {
	u.t.Helper()
	c, err := net.Dial("tcp", u.address)
	if err != nil {
		u.t.Fatal(err)
	}
	head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%s\r\n", method, path, size, strings.Join(append(header, ""), "\r\n"))
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = io.Copy(c, io.MultiReader(strings.NewReader(head), body)) // a node that refuses need not read to the end
	}()
	u.t.Cleanup(func() {
		_ = c.Close()
		<-sent
	})
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		u.t.Fatalf("%s %.200s: %v", method, path, err)
	}
	if resp.StatusCode < 400 {
		return refusal{}, c
	}
	text, _ := io.ReadAll(resp.Body) // a part is enough for the report
	var a answer
	if json.Unmarshal(text, &a) != nil {
		return refusal{resp.StatusCode, "not_json", string(text)}, c
	}
	return refusal{resp.StatusCode, a.Error.Code, a.Error.Message}, c
}

// http makes one request.
func (u *user) http(method, path, body string, header ...string) refusal {
	u.t.Helper()
	r, c := u.open(method, path, strings.NewReader(body), len(body), header...)
	_ = c.Close()
	return r
}

// upload sends n zero bytes without holding them in memory.
func (u *user) upload(method, path string, n int, header ...string) refusal {
	u.t.Helper()
	r, c := u.open(method, path, io.LimitReader(zeros{}, int64(n)), n, header...)
	_ = c.Close()
	return r
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// stream opens an event stream, and leaves it open.
func (u *user) stream(path string) refusal {
	u.t.Helper()
	r, _ := u.open("GET", path, strings.NewReader(""), 0)
	return r
}

// up starts and stops another cluster. Its refusal has the exit status in place of a code.
func (u *user) up(args ...string) refusal {
	u.t.Helper()
	cmd := u.command(append([]string{"up", "-q", "-c", "exit"}, args...)...)
	var said bytes.Buffer
	cmd.Stderr = &said
	_ = cmd.Run() // the exit status says more
	if cmd.ProcessState.Success() {
		return refusal{}
	}
	return refusal{code: cmd.ProcessState.String(), message: said.String()}
}

// notStarted is the refusal of a command line.
const notStarted = "exit status 2"

// file writes a file and returns its name.
func (u *user) file(name, text string) string {
	u.t.Helper()
	name = filepath.Join(u.dir, name)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
	return name
}

// sparse makes a file of n zero bytes, which takes no space.
func (u *user) sparse(name string, n int) string {
	u.t.Helper()
	name = u.file(name, "")
	if err := os.Truncate(name, int64(n)); err != nil {
		u.t.Fatal(err)
	}
	return name
}

// upTo calls add until n things of a kind exist, and returns the first refusal.
func (u *user) upTo(kind string, n int, add func(i int) refusal) refusal {
	for ; u.made[kind] < n; u.made[kind]++ {
		if r := add(u.made[kind]); r.code != "" {
			return r
		}
	}
	return refusal{}
}

func letters(n int) string { return strings.Repeat("a", n) }

// padded is text with spaces after it, n bytes in all.
func padded(text string, n int) string { return text + strings.Repeat(" ", n-len(text)) }

// listOf joins n items. In each, # stands for its number.
func listOf(item, separator string, n int) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", fmt.Sprint(i))
	}
	return strings.Join(items, separator)
}

// nested is inner within n pairs of brackets.
func nested(open, inner, end string, n int) string {
	return strings.Repeat(open, n) + inner + strings.Repeat(end, n)
}
