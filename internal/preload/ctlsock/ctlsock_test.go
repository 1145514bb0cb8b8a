//go:build linux && !portable

package ctlsock

import (
	"bytes"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"dmalloc/message"
)

func pair(t *testing.T) (ends [2]*Conn) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	for i := 0; i < 2 && err == nil; i++ {
		ends[i], err = Socket(fds[i])
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = ends[0].Close(), ends[1].Close() })
	return ends
}

// A received message encodes back to a prefix of the input.
func FuzzMessage(f *testing.F) {
	f.Add(append([]byte{0: Open, 4: 2, headSize - 1: 7}, "hi"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		ends := pair(t)
		_, _ = ends[0].Write(b[:min(len(b), 4096)])
		_ = ends[0].CloseWrite()
		l, err := ends[1].Receive()
		if err != nil {
			return
		}
		_, _ = ends[1].Send(l), ends[1].CloseWrite()
		if again, _ := io.ReadAll(ends[0]); len(again) < headSize || !bytes.HasPrefix(b, again) {
			t.Fatalf("%x came back as %x", b, again)
		}
	})
}

// CTLSOCK1, CTLSOCK2.
func TestFind(t *testing.T) {
	newMachine(t)
	t.Setenv("XDG_RUNTIME_DIR", "")
	dir := lastingDirs()[0]
	finds := func(cluster string, node message.NodeID, path string, code message.Code) {
		t.Helper()
		if got, err := Find(cluster, node); got != path || message.CodeOf(err) != code {
			t.Errorf("%q, node %s: %q, %v", cluster, node, got, err)
		}
	}
	open := func(cluster string, node message.NodeID) {
		p, err := Listen(Config{Cluster: cluster, Node: node})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
	}
	finds("", message.NoNode, "", message.Unavailable)
	open("a", 10)
	open("a", 2)
	if err := os.WriteFile(dir+"/killed-0.sock", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	finds("", message.NoNode, Path("a", 2), message.Done)
	finds("", 3, "", message.NoSuchNode)
	open("b", 0)
	finds("", 2, "", message.InvalidArgument)
	finds("a", 10, Path("a", 10), message.Done)
	if r, err := Report(t.Context(), Path("a", 2), false, 0); err != nil || r.Pid != 0 {
		t.Errorf("a look has started mapd: %+v, %v", r, err)
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	finds("a", 2, "", message.Forbidden)
}
