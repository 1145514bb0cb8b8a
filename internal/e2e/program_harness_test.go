//go:build long

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// needs skips a test for what this machine lacks. With DMALLOC_MUST_MAP it fails instead.
func needs(t *testing.T, lack error) {
	t.Helper()
	if lack != nil && os.Getenv("DMALLOC_MUST_MAP") != "" {
		t.Fatal(lack)
	} else if lack != nil {
		t.Skip(lack)
	}
}

func needsPaging(t *testing.T) {
	t.Helper()
	u, err := uffd.New(uffd.OpenDevice)
	needs(t, err)
	u.Close()
}

func needsProgram(t *testing.T, name string) {
	t.Helper()
	_, err := os.Stat(filepath.Join(systemPath, name))
	needs(t, err)
}

// systemPath has the programs of the distribution, and no wrappers of version managers.
const systemPath = "/usr/bin"

func source(name string) string {
	path, _ := filepath.Abs(filepath.Join("testdata/programs", name))
	return path
}

// libraryCache is the setting by which all tests use one build of the C library.
func libraryCache() string { return "XDG_CACHE_HOME=" + filepath.Dir(binary) + "/cache" }

var compiling sync.Mutex

// compiled is a program of testdata/programs. A name that ends in -asan has the library in it, under the sanitizers.
func compiled(t *testing.T, name string) string {
	t.Helper()
	compiling.Lock()
	defer compiling.Unlock()
	const library = "../../internal/preload/c"
	path := filepath.Join(filepath.Dir(binary), name)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	plain, sanitized := strings.CutSuffix(name, "-asan")
	args := []string{"@" + library + "/flags", "-Wall", "-Wextra", "-Werror", "-I", library, "-o", path, source(plain + ".c")}
	if sanitized {
		files, _ := filepath.Glob(library + "/*.c")
		// Without PIE, the sanitizer starts however far the kernel spreads addresses.
		args = append(append(args, files...), "-g", "-no-pie", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")
	} else if name == "habits" {
		plugins := filepath.Join(filepath.Dir(binary), "plugins")
		args = append(args, "-Wl,-rpath,"+plugins+",--enable-new-dtags")
		if said, err := exec.Command("sh", "-c", `mkdir -p "$0" && cc -shared -xc -o "$0/plugin.so" /dev/null`, plugins).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
	} else if name == "hand" {
		so, err := exec.Command("env", libraryCache(), binary, "preload").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, so)
		}
		args = append(args, strings.TrimSpace(string(so)))
	}
	if said, err := exec.Command("cc", args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	return path
}

// hosting is a cluster on which programs run.
type hosting struct {
	*live
	heap    *client.Heap
	cluster string
}

func host(t *testing.T, args ...string) hosting {
	t.Helper()
	needsPaging(t)
	t.Parallel()
	return startHost(t, args...)
}

func startHost(t *testing.T, args ...string) hosting {
	t.Helper()
	h := hosting{live: start(t, append([]string{"--timeout", "1m"}, args...)...)}
	var own client.Options
	if i := slices.Index(args, "--certs"); i >= 0 {
		var err error
		own.Certs, err = certs.Load(args[i+1], certs.Client)
		own.Token = strings.TrimSpace(os.Getenv(tokenVariable))
		h.check(err)
	}
	c, err := client.DialWith(t.Context(), h.must("nodes").Nodes[0].Address, own)
	h.check(err)
	t.Cleanup(func() { _ = c.Close() })
	d, err := c.Directory(t.Context())
	h.check(err)
	h.heap, h.cluster = c.Heap, d.Settings.Cluster
	return h
}

// in is the same cluster for a subtest.
func (h hosting) in(t *testing.T) hosting {
	l := *h.live
	l.t, h.live = t, &l
	return h
}

func (h hosting) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%v\n%s", err, h.err)
	}
}

func (h hosting) socket(node int) string { return ctlsock.Path(h.cluster, message.NodeID(node)) }

// signalWorker sends a signal to the worker of a node's mapd.
func (h hosting) signalWorker(node int, s syscall.Signal) {
	h.t.Helper()
	r, err := ctlsock.Report(within(h.t, time.Minute), h.socket(node), true, 0)
	h.check(err)
	_ = syscall.Kill(r.Pid, s) // on a busy machine its keeper may have been first
}

// memory waits until `maps` lists a region with the name that satisfies wanted.
func (h hosting) memory(name string, wanted func(message.Mapped) bool) (m message.Mapped) {
	h.t.Helper()
	var all []message.Mapped
	defer func() {
		if h.t.Failed() {
			h.t.Logf("maps: %+v", all)
		}
	}()
	h.until("the memory "+name, func() bool {
		all, _ = h.heap.Maps(within(h.t, 5*time.Second))
		return slices.ContainsFunc(all, func(x message.Mapped) bool { m = x; return x.Name == name && wanted(x) })
	})
	return m
}

func (h hosting) refuses(line, code string) string {
	h.t.Helper()
	a := h.do("%s", line)
	if a.Error.Code != code {
		h.t.Fatalf("%s: %+v, want %s", line, a, code)
	}
	return a.Error.Message
}

// holds compares the byte at an address as the shell reads it.
func (h hosting) holds(address string, want byte) {
	h.t.Helper()
	if got := h.must("r " + address + " 1").Data; got[0] != want {
		h.t.Fatalf("%s has %d, want %d", address, got[0], want)
	}
}

// process is a program that answers lines with lines.
type process struct {
	h      hosting
	cmd    *exec.Cmd
	in     io.WriteCloser
	pipe   *os.File
	out    *bufio.Scanner
	stderr string
}

// begin starts a command beside a node.
func (h hosting) begin(node int, words ...string) *process {
	h.t.Helper()
	p := &process{h: h, cmd: exec.Command(words[0], words[1:]...), stderr: filepath.Join(h.t.TempDir(), "stderr")}
	stderr, err := os.Create(p.stderr)
	h.check(err)
	defer stderr.Close()
	p.cmd.Dir, p.cmd.Stderr, p.cmd.SysProcAttr = filepath.Dir(p.stderr), stderr, &syscall.SysProcAttr{Setpgid: true}
	p.cmd.Env = append(os.Environ(), ctlsock.SocketEnv+"="+h.socket(node), "PATH="+systemPath+":/bin", "HOME="+p.cmd.Dir, "ASAN_OPTIONS=detect_leaks=0", libraryCache())
	p.in, err = p.cmd.StdinPipe()
	h.check(err)
	out, err := p.cmd.StdoutPipe()
	h.check(err)
	p.pipe, p.out = out.(*os.File), bufio.NewScanner(out)
	h.check(p.cmd.Start())
	h.t.Cleanup(p.kill)
	return p
}

// hand starts hand.c on a memory of 16 pages.
func (h hosting) hand(node int, program, name string) *process {
	h.t.Helper()
	p := h.begin(node, compiled(h.t, program))
	p.open(name)
	return p
}

func (p *process) open(name string) {
	p.h.t.Helper()
	p.want("open "+name+" 0", p.h.must("map "+name+" 64KiB").Address)
}

func (p *process) kill() {
	if p.cmd.ProcessState == nil {
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
		_ = p.cmd.Wait()
	}
}

func (p *process) said() string {
	text, _ := os.ReadFile(p.stderr)
	return string(text)
}

func (p *process) tell(line string) { fmt.Fprintln(p.in, line) }

func (p *process) line() string {
	p.h.t.Helper()
	if _ = p.pipe.SetReadDeadline(time.Now().Add(3 * time.Minute)); !p.out.Scan() {
		p.kill()
		p.h.t.Fatalf("%v gives no answer (%v, %v): %s\n%s", p.cmd.Args, p.out.Err(), p.cmd.ProcessState, p.said(), p.h.err)
	}
	return p.out.Text()
}

func (p *process) ask(line string) string {
	p.h.t.Helper()
	p.tell(line)
	return p.line()
}

// says compares the first word of the next answer.
func (p *process) says(want string) {
	p.h.t.Helper()
	if got := p.line(); got != want && !strings.HasPrefix(got, want+" ") {
		p.h.t.Fatalf("got %q, want %q: %s\n%s", got, want, p.said(), p.h.err)
	}
}

func (p *process) want(line, want string) {
	p.h.t.Helper()
	p.tell(line)
	p.says(want)
}

// finishes ends the input, and expects "done" and nothing else.
func (p *process) finishes() {
	p.h.t.Helper()
	_ = p.in.Close()
	p.says("done")
	if err := p.cmd.Wait(); err != nil || p.said() != "" {
		p.h.t.Fatalf("%v: %s", err, p.said())
	}
}

// waitAdvice is printed at the end of any program under --threads if the machine is slow enough.
var waitAdvice = regexp.MustCompile(`(?m)^dmalloc: the threads spent \d+% of their working time waiting for pages, .*\n`)

// complaints returns standard error, without the line that depends on real time.
func (p *process) complaints() string { return waitAdvice.ReplaceAllString(p.said(), "") }

// complains expects one line on standard error, with these parts.
func (p *process) complains(parts ...string) {
	p.h.t.Helper()
	said := p.complaints()
	if strings.Count(said, "\n") != 1 || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(said, part) }) {
		p.h.t.Fatalf("standard error has %q, want one line with %q", said, parts)
	}
}
