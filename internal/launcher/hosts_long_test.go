//go:build long

package launcher

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"dmalloc/message"
)

// switchedHosts are the hosts a, b and c, with two slots each, which a test can switch off. The tests of package e2e use a real sshd.
type switchedHosts struct {
	t   *testing.T
	dir string

	mu      sync.Mutex
	notices []string
}

func newSwitchedHosts(t *testing.T, data string) (*switchedHosts, Config) {
	h := &switchedHosts{t: t, dir: t.TempDir()}
	shell := filepath.Join(h.dir, "shell")
	script := fmt.Sprintf("#!/bin/sh\nwhile [ -e %[1]s/slow ]; do sleep 0.01; done\n[ ! -e %[1]s/$1 ] || { echo No route to host >&2; exit 255; }\nshift\nexec \"$@\"\n", h.dir)
	if err := os.WriteFile(shell, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return h, Config{
		Data:        data,
		Hosts:       []Host{{Name: "a", Slots: 2}, {Name: "b", Slots: 2}, {Name: "c", Slots: 2}},
		RemoteShell: shell,
		Bind:        func(string) string { return "127.0.0.1" },
		Notice: func(text string) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.notices = append(h.notices, text)
		},
	}
}

// turnOff makes logins to these hosts fail, and those to the others work.
func (h *switchedHosts) turnOff(hosts ...string) {
	for _, host := range []string{"a", "b", "c"} {
		path := filepath.Join(h.dir, host)
		err := os.RemoveAll(path)
		if slices.Contains(hosts, host) {
			err = os.WriteFile(path, nil, 0o600)
		}
		if err != nil {
			h.t.Fatal(err)
		}
	}
}

func (h *switchedHosts) count(text string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Count(strings.Join(h.notices, "\n"), text)
}

// drop kills the remote shell of a host, and waits until the launcher has noticed that.
func (h *switchedHosts) drop(l *Launcher, host string) {
	l.mu.Lock()
	a := l.agents[host]
	l.mu.Unlock()
	_ = a.cmd.Process.Kill()
	a.tasks.Wait()
}

func wantStates(t *testing.T, l *Launcher, want string) {
	t.Helper()
	var got []string
	for _, s := range l.States() {
		got = append(got, s.State)
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("the nodes are %+v, want %s", l.States(), want)
	}
}

func TestStartWithoutAHost(t *testing.T) {
	setUpProcesses(t)
	h, c := newSwitchedHosts(t, filepath.Join(t.TempDir(), "data"))
	ctx := testContext(t)

	h.turnOff("a")
	_, err := Start(ctx, c)
	wantError(t, err, message.Unavailable, "host a", "No route to host") // a new cluster needs all its hosts
	h.turnOff()
	if err := start(t, c).Close(); err != nil {
		t.Fatal(err)
	}

	h.turnOff("a", "b", "c")
	_, err = Start(ctx, c)
	wantError(t, err, message.Unavailable, "host a", "host b", "host c")

	h.turnOff("a")
	l := start(t, c)
	wantStates(t, l, "dead dead alive alive alive alive")
	if h.count("No route to host") != 1 || h.count("run `revive 0 1`") != 1 {
		t.Errorf("want one notice for the host, got %q", h.notices)
	}
	for _, wipe := range []bool{false, true} {
		wantError(t, l.Revive(ctx, 0, wipe, nil), message.Unavailable, "host a", "No route to host")
	}
	if s := state(l, 0); s.Incarnation != 0 || s.Refusal != "" || l.Dirs()[0] == "" {
		t.Errorf("a node whose host is down must keep its files: %+v", s)
	}

	h.turnOff()
	if err := l.Revive(ctx, 0, false, nil); err != nil {
		t.Fatal(err)
	}
	wantStates(t, l, "alive dead alive alive alive alive")
}

func TestRestartWaitsForAHost(t *testing.T) {
	setUpProcesses(t)
	h, c := newSwitchedHosts(t, filepath.Join(t.TempDir(), "data"))
	c.Restart = true
	l := start(t, c)

	h.turnOff("c")
	h.drop(l, "c")
	eventually(t, "two attempts", func() bool { return h.count("cannot restart node 4") >= 2 })
	wantStates(t, l, "alive alive alive alive dead dead")
	if err := l.Kill(testContext(t), 5); err != nil {
		t.Fatal(err)
	}

	h.turnOff()
	eventually(t, "the restart", func() bool { return h.count("node 4 was restarted") == 1 })
	wantStates(t, l, "alive alive alive alive alive dead")
}

func TestKillDuringTheLoginOfARestart(t *testing.T) {
	setUpProcesses(t)
	h, c := newSwitchedHosts(t, filepath.Join(t.TempDir(), "data"))
	c.Restart = true
	l := start(t, c)
	reviving := func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.nodes[5].restarts.reviving
	}

	slow := filepath.Join(h.dir, "slow")
	if err := os.WriteFile(slow, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.drop(l, "c")
	eventually(t, "the login", reviving)
	if err := errors.Join(l.Kill(testContext(t), 5), os.Remove(slow)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the end of both attempts", func() bool { return !reviving() && h.count("node 4 was restarted") == 1 })
	wantStates(t, l, "alive alive alive alive alive dead")
}

// LAUNCHER1 and LAUNCHER10: the files outlast the connection, but not the cluster.
func TestTemporaryFilesOnLostHosts(t *testing.T) {
	tmp := setUpProcesses(t)
	h, c := newSwitchedHosts(t, "")
	l, err := Start(testContext(t), c)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, host := range []string{"a", "b", "c"} {
		h.drop(l, host)
	}
	if err := l.Revive(testContext(t), 0, false, nil); err != nil {
		t.Fatal(err)
	}

	h.turnOff("c")
	left := filepath.Dir(l.Dirs()[4])
	if err := l.Close(); message.CodeOf(err) != message.Unavailable {
		t.Errorf("stopping a host that is off gave %v", err)
	}
	if got := tempClusterDirs(t, tmp); !slices.Equal(got, []string{left}) || h.count("you can delete "+left) != 1 {
		t.Errorf("%v is left after the notices %q, want only %s", got, h.notices, left)
	}
}
