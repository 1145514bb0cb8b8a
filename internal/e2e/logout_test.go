//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/preload/ctlsock"
)

// CTLSOCK6: a logout removes XDG_RUNTIME_DIR, and cron does not set it.
func TestProgramsAfterLogout(t *testing.T) {
	needsPaging(t)
	login, hand := t.TempDir(), compiled(t, "hand")
	t.Setenv("XDG_RUNTIME_DIR", login)
	h := startHost(t, "-n", "1")
	alias := login + "/dmalloc/" + h.cluster + "-0.sock" // the path that earlier releases use
	h.begin(0, "env", ctlsock.SocketEnv+"="+alias, hand).open("released")
	running := h.begin(0, "env", "-u", ctlsock.SocketEnv, hand)
	running.open("before")

	h.check(os.RemoveAll(login))
	running.open("after")
	address := h.must("nodes").Nodes[0].Address
	h.begin(0, binary, "run", "--connect", address, hand).open("login")
	h.begin(0, "env", "-u", "XDG_RUNTIME_DIR", binary, "run", "--connect", address, hand).open("cron")

	h.check(os.Mkdir(login, 0o700))
	h.until("the socket of the new login", func() bool {
		_, err := os.Stat(alias)
		return err == nil
	})
	h.begin(0, "env", ctlsock.SocketEnv+"="+alias, hand).open("again")
}

// CTLSOCK5, CTLSOCK7: programs, and the node's next process, share only XDG_RUNTIME_DIR with mapd.
func TestPrivateTmp(t *testing.T) {
	needsPaging(t)
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	f, hand := newFleet(t, 1), compiled(t, "hand")
	f.start(0)
	f.ready(0)
	ctx := within(t, 5*time.Minute)
	c, err := client.Dial(ctx, f.address(0))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	h := hosting{live: &live{t: t}, heap: c.Heap}
	d, err := c.Directory(ctx)
	h.check(err)
	h.cluster = d.Settings.Cluster
	region, err := c.Map(ctx, "shared", 64<<10)
	h.check(err)

	// Removing the node's files hides them as a mount namespace would, and needs no privileges.
	hidden := h.socket(0)
	hide := func() {
		files, _ := filepath.Glob(strings.TrimSuffix(hidden, "sock") + "*")
		for _, file := range files {
			_ = os.Remove(file) // mapd may have renamed it
		}
	}
	defer hide()
	open := func(socket string) {
		t.Helper()
		h.begin(0, "env", ctlsock.SocketEnv+"="+socket, hand).want("open shared 0", region.Address.String())
	}
	session := func() uint64 {
		t.Helper()
		r, err := ctlsock.Report(ctx, h.socket(0), true, 0)
		h.check(err)
		return r.Session
	}
	hide()
	open("")
	open(hidden) // inherited from outside
	before := session()

	f.kill(0)
	hide()
	session() // mapd answers without its node
	f.start(0)
	f.ready(0)
	h.signalWorker(0, syscall.SIGKILL)
	if after := session(); after != before {
		t.Fatalf("the restarted node has the mapd of session %d instead of %d", after, before)
	}
	open("")
	f.kill(0)
	h.killMapd(0) // without its node, it would try for an hour to save the region
}

// killMapd kills a node's mapd: first the supervisor, which would restart the worker.
func (h hosting) killMapd(node int) {
	worker, err := ctlsock.Report(within(h.t, time.Minute), h.socket(node), true, 0)
	h.check(err)
	parent, err := exec.Command("ps", "-o", "ppid=", "-p", strconv.Itoa(worker.Pid)).Output()
	h.check(err)
	supervisor, err := strconv.Atoi(strings.TrimSpace(string(parent)))
	h.check(err)
	h.check(syscall.Kill(supervisor, syscall.SIGKILL))
	_ = syscall.Kill(worker.Pid, syscall.SIGKILL) // it may have ended with its supervisor
}
