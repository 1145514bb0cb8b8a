//go:build long

package launcher

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"dmalloc/message"
)

func TestRestart(t *testing.T) {
	setUpProcesses(t)
	var mu sync.Mutex
	var notices []string
	l := start(t, Config{Nodes: 4, Data: filepath.Join(t.TempDir(), "data"), Restart: true, Notice: func(text string) {
		mu.Lock()
		defer mu.Unlock()
		notices = append(notices, text)
	}})
	said := func(text string) bool {
		mu.Lock()
		defer mu.Unlock()
		return slices.ContainsFunc(notices, func(n string) bool { return strings.Contains(n, text) })
	}
	await := func(text string) { t.Helper(); eventually(t, text, func() bool { return said(text) }) }
	crash := func(id int, file string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(l.Dirs()[id], file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Kill(l.States()[id].Pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Kill(testContext(t), 0); err != nil {
		t.Fatal(err)
	}
	crash(1, "crash")
	crash(2, "corrupt")
	crash(3, "harmless")
	await("node 3 was restarted")
	await("node 2 will not be restarted: the files of node 2 were altered")
	await("something burst")
	await("restarting node 1 in 500ms")

	// `kill` ends a crash loop, whichever part of it the command meets.
	eventually(t, "the kill", func() bool { return l.Kill(testContext(t), 1) == nil })

	// Nodes also return after their host agent has crashed.
	old := l.States()[3].Pid
	l.mu.Lock()
	_ = l.agents[l.nodes[3].host].cmd.Process.Kill()
	l.mu.Unlock()
	eventually(t, "node 3 with a new host agent", func() bool { s := l.States()[3]; return s.State == Alive && s.Pid != old })

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.nodes[:3] {
		if m.state != Dead || !m.restarts.due.IsZero() {
			t.Errorf("node %s is %s, with %+v", m.id, m.state, m.restarts)
		}
	}
	if l.nodes[0].run != 1 {
		t.Error("the killed node was restarted")
	}
}

// fixedRegistry has a directory that never changes.
type fixedRegistry struct {
	Registry
	d *message.Directory
}

func (r fixedRegistry) Directory(context.Context) (*message.Directory, error) { return r.d, nil }

func TestWipeAfterStandaloneIncarnations(t *testing.T) {
	setUpProcesses(t)
	registry := fixedRegistry{d: &message.Directory{Nodes: []message.Node{{ID: 0}, {ID: 1, Incarnation: 2}}}}
	l := start(t, Config{Nodes: 2, Registry: func() Registry { return registry }})
	for _, want := range []uint64{3, 4} {
		if err := l.Kill(testContext(t), 1); err != nil {
			t.Fatal(err)
		}
		if err := l.Revive(testContext(t), 1, true, nil); err != nil || l.States()[1].Incarnation != want {
			t.Fatalf("incarnation %d, want %d: %v", l.States()[1].Incarnation, want, err)
		}
	}
}
