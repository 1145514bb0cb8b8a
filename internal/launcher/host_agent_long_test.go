//go:build long

package launcher

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"dmalloc/message"
)

func TestHostAgentRejectsBadRequests(t *testing.T) {
	tmp := setUpProcesses(t)
	w := startTestAgent(t)
	root := w.call(agentRequest{Do: opOpenRoot, Temp: true, Host: "a"})
	if names := tempClusterDirs(t, tmp); root.Code != "" || !slices.Equal(names, []string{root.Dir}) {
		t.Fatalf("%+v, there is %v", root, names)
	}
	dir := filepath.Join(root.Dir, "node-1")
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
		{agentRequest{Do: opOpenRoot, Dir: "/proc/nowhere"}, message.InvalidArgument},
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
	root := w.call(agentRequest{Do: opOpenRoot, Temp: true, Host: "a"}).Dir
	dir := filepath.Join(root, "node-1")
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
			root := w.call(agentRequest{Do: opOpenRoot, Temp: true, Host: "a"}).Dir
			dir := filepath.Join(root, "node-1")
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
	if r := first.call(agentRequest{Do: opOpenRoot, Dir: data, Host: "a"}); r.Code != "" {
		t.Fatalf("%+v", r)
	}
	if r := second.call(agentRequest{Do: opOpenRoot, Dir: data, Host: "b"}); r.Code != "" {
		t.Errorf("hosts that share a file system: %+v", r)
	}
	if r := second.call(agentRequest{Do: opOpenRoot, Dir: data, Host: "a"}); r.Code == "" || !strings.Contains(r.Text, "another launcher") {
		t.Errorf("%+v", r)
	}
	_ = first.in.Close()
	if r := second.call(agentRequest{Do: opOpenRoot, Dir: data, Host: "a"}); r.Code != "" {
		t.Errorf("%+v", r)
	}
	_ = second.in.Close()
	first.awaitExit()
	second.awaitExit()
}
