package launcher

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"dmalloc/message"
)

// testAgent is a host agent process to which the test sends requests directly.
type testAgent struct {
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Scanner
	// events holds the reports that arrived while call waited for a reply.
	events []agentReport
	number uint64
}

func startTestAgent(t *testing.T) *testAgent {
	t.Helper()
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	w := &testAgent{t: t, cmd: exec.CommandContext(testContext(t), binary, "warden")}
	w.cmd.Stderr = os.Stderr
	w.in, err = w.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	w.out = lines(out)
	if err := w.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if r := w.next(); r.Says != eventHello || r.Version != agentProtocolVersion || r.Pid != w.cmd.Process.Pid {
		t.Fatalf("the warden says %+v", r)
	}
	return w
}

func (w *testAgent) next() (r agentReport) {
	w.t.Helper()
	if !w.out.Scan() {
		w.t.Fatalf("the warden says no more (%v)", w.out.Err())
	}
	if err := json.Unmarshal(w.out.Bytes(), &r); err != nil {
		w.t.Fatal(err)
	}
	return r
}

func (w *testAgent) call(req agentRequest) agentReport {
	w.t.Helper()
	w.number++
	req.Number = w.number
	if err := writeLine(w.in, req); err != nil {
		w.t.Fatal(err)
	}
	for {
		r := w.next()
		if r.Number == req.Number {
			return r
		}
		w.events = append(w.events, r)
	}
}

func (w *testAgent) startNode(dir string, run uint64) agentReport {
	w.t.Helper()
	c := NodeConfig{ID: 1, Dir: dir, Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0"}
	return w.call(agentRequest{Do: opStart, Node: 1, Run: run, Dir: dir, Args: []string{"node"}, Line: string(message.JSON(c))})
}

// awaitExit waits for the host agent to exit.
func (w *testAgent) awaitExit() {
	w.t.Helper()
	for w.out.Scan() {
	}
	if err := w.cmd.Wait(); err != nil {
		w.t.Error(err)
	}
}

func TestHostAgentRejectsBadRequests(t *testing.T) {
	tmp := setUpProcesses(t)
	w := startTestAgent(t)
	home := w.call(agentRequest{Do: opHome, Temp: true, Host: "a"})
	if names := tempClusterDirs(t, tmp); home.Code != "" || !slices.Equal(names, []string{home.Dir}) {
		t.Fatalf("%+v, there is %v", home, names)
	}
	dir := filepath.Join(home.Dir, "node-1")
	if r := w.startNode(dir, 1); r.Code != "" || !running(r.Pid) {
		t.Fatalf("%+v", r)
	}
	for _, c := range []struct {
		order agentRequest
		code  message.Code
	}{
		{agentRequest{Do: "dance"}, message.Unsupported},
		{agentRequest{Do: opStart, Node: 1, Run: 2, Dir: dir}, message.AlreadyAlive},
		{agentRequest{Do: opStart, Node: 2, Run: 1, Dir: dir + "/x", Kept: true}, message.Corrupt},
		{agentRequest{Do: opStart, Node: 2, Run: 1, Dir: "/proc/nowhere"}, message.InvalidArgument},
		{agentRequest{Do: opAside, Node: 1, Dir: dir}, message.AlreadyAlive},
		{agentRequest{Do: opSignal, Node: 1, Run: 1, Signal: "HUP"}, message.Unsupported},
		{agentRequest{Do: opSignal, Node: 1, Run: 2, Signal: "KILL"}, message.AlreadyDead},
		{agentRequest{Do: opSignal, Node: 9, Run: 1, Signal: "KILL"}, message.AlreadyDead},
		{agentRequest{Do: opSend, Node: 1, Run: 2, Line: "{}"}, message.AlreadyDead},
		{agentRequest{Do: opHome, Dir: "/proc/nowhere"}, message.InvalidArgument},
	} {
		if r := w.call(c.order); r.Code != c.code.String() || r.Text == "" {
			t.Errorf("%+v was answered %+v; want %s", c.order, r, c.code)
		}
	}
	if r := w.call(agentRequest{Do: opStop}); r.Code != "" {
		t.Errorf("%+v", r)
	}
	w.awaitExit()
	if names := tempClusterDirs(t, tmp); len(names) > 0 {
		t.Errorf("LAUNCHER1: left: %v", names)
	}
}

// A node that does not read its input must not block its host agent, however much is sent to it.
func TestHostAgentDoesNotBlockOnNode(t *testing.T) {
	tmp := setUpProcesses(t)
	w := startTestAgent(t)
	home := w.call(agentRequest{Do: opHome, Temp: true, Host: "a"}).Dir
	dir := filepath.Join(home, "node-1")
	pid := w.startNode(dir, 1).Pid
	if r := w.call(agentRequest{Do: opSignal, Node: 1, Run: 1, Signal: "STOP"}); r.Code != "" {
		t.Fatalf("%+v", r)
	}
	long := `{"peers":[` + strings.Repeat(" ", 100<<10) + `]}`
	for range 20 {
		if r := w.call(agentRequest{Do: opSend, Node: 1, Run: 1, Line: long}); r.Code != "" {
			t.Fatalf("%+v", r)
		}
	}
	last := `{"peers":[{"id":77}]}`
	w.call(agentRequest{Do: opSend, Node: 1, Run: 1, Line: last})
	w.call(agentRequest{Do: opSignal, Node: 1, Run: 1, Signal: "CONT"})
	eventually(t, "the node has the latest peers", func() bool {
		p := peersOf(dir)
		return len(p.Peers) == 1 && p.Peers[0].ID == 77
	})
	w.call(agentRequest{Do: opSignal, Node: 1, Run: 1, Signal: "STOP"})
	_ = w.in.Close()
	w.awaitExit()
	if running(pid) || len(tempClusterDirs(t, tmp)) > 0 {
		t.Errorf("LAUNCHER1: the frozen node runs: %v; left: %v", running(pid), tempClusterDirs(t, tmp))
	}
}

func TestHostAgentCleansUpOnExit(t *testing.T) {
	for name, end := range map[string]func(*testAgent){
		"its input":     func(w *testAgent) { _ = w.in.Close() },
		"a signal":      func(w *testAgent) { _ = w.cmd.Process.Signal(syscall.SIGTERM) },
		"no order":      func(w *testAgent) { _, _ = io.WriteString(w.in, "this is no order\n") },
		"the last word": func(w *testAgent) { w.call(agentRequest{Do: opStop}) },
	} {
		t.Run(name, func(t *testing.T) {
			tmp := setUpProcesses(t)
			w := startTestAgent(t)
			home := w.call(agentRequest{Do: opHome, Temp: true, Host: "a"}).Dir
			dir := filepath.Join(home, "node-1")
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "stubborn"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			pid := w.startNode(dir, 1).Pid
			end(w)
			w.awaitExit()
			if running(pid) || len(tempClusterDirs(t, tmp)) > 0 {
				t.Errorf("LAUNCHER1: the node runs: %v; left: %v", running(pid), tempClusterDirs(t, tmp))
			}
		})
	}
}

// LAUNCHER2: a host agent waits, for a limited time, until the previous one has released the directory.
func TestHostAgentsShareDirectory(t *testing.T) {
	setUpProcesses(t)
	data := t.TempDir()
	first, second := startTestAgent(t), startTestAgent(t)
	if r := first.call(agentRequest{Do: opHome, Dir: data, Host: "a"}); r.Code != "" {
		t.Fatalf("%+v", r)
	}
	if r := second.call(agentRequest{Do: opHome, Dir: data, Host: "b"}); r.Code != "" {
		t.Errorf("hosts that share a file system: %+v", r)
	}
	if r := second.call(agentRequest{Do: opHome, Dir: data, Host: "a"}); r.Code == "" || !strings.Contains(r.Text, "another launcher") {
		t.Errorf("%+v", r)
	}
	_ = first.in.Close()
	if r := second.call(agentRequest{Do: opHome, Dir: data, Host: "a"}); r.Code != "" {
		t.Errorf("%+v", r)
	}
	_ = second.in.Close()
	first.awaitExit()
	second.awaitExit()
}

func TestLineSplitter(t *testing.T) {
	long := strings.Repeat("x", maxNodeLine)
	for _, c := range []struct{ writes, want []string }{
		{[]string{"a\nb\n"}, []string{"a", "b"}},
		{[]string{"a", "b\n", "\n", "c"}, []string{"ab", ""}},
		{[]string{long + "y\n"}, []string{long, "y"}},
		{[]string{long[1:], "\nz\n"}, []string{long[1:], "z"}},
		{[]string{long + long + "\n"}, []string{long, long}},
	} {
		var got []string
		s := &lineSplitter{line: func(line string) { got = append(got, line) }}
		for _, w := range c.writes {
			if n, err := s.Write([]byte(w)); n != len(w) || err != nil {
				t.Fatal(n, err)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%d lines; want %d", len(got), len(c.want))
		}
	}
}

func TestTail(t *testing.T) {
	var l tail
	for range 1000 {
		_, _ = l.Write([]byte("one line\n"))
	}
	_, _ = l.Write([]byte("the last\n"))
	got := strings.Split(l.String(), "\n")
	if len(got) != maxTailLines || got[maxTailLines-1] != "the last" || cap(l.text) > 4*maxTailBytes {
		t.Errorf("%q", got)
	}
	_, _ = l.Write([]byte(strings.Repeat("x", 3*maxTailBytes)))
	if s := l.String(); s != strings.Repeat("x", maxTailBytes) {
		t.Errorf("%d bytes", len(s))
	}
}
