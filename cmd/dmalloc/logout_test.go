//go:build long

package main

import (
	"os"
	"testing"

	"dmalloc/internal/preload/ctlsock"
)

// CTLSOCK6: a logout removes XDG_RUNTIME_DIR, and cron does not set it.
func TestProgramsAfterLogout(t *testing.T) {
	needsPaging(t)
	login, hand := t.TempDir(), compiled(t, "hand")
	t.Setenv("XDG_RUNTIME_DIR", login)
	h := startHost(t, "-n", "1")
	h.begin(0, "env", ctlsock.SocketEnv+"="+login+"/dmalloc/"+h.cluster+"-0.sock", hand).open("released") // the path that earlier releases use
	running := h.begin(0, "env", "-u", ctlsock.SocketEnv, hand)
	running.open("before")

	h.check(os.RemoveAll(login))
	running.open("after")
	address := h.must("nodes").Nodes[0].Address
	h.begin(0, binary, "run", "--connect", address, hand).open("login")
	h.begin(0, "env", "-u", "XDG_RUNTIME_DIR", binary, "run", "--connect", address, hand).open("cron")
}
