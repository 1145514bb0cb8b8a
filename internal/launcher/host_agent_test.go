package launcher

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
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
	if !w.out.Scan() || w.out.Text() != "" {
		t.Fatalf("the host agent must first end any line that the login has begun, but says %q", w.out.Text())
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
