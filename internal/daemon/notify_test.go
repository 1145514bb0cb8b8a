package daemon

import (
	"log/slog"
	"net"
	"testing"
	"time"
)

func TestNotifier(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	manager, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	_ = manager.SetReadDeadline(time.Now().Add(time.Minute))
	expect := func(all ...string) {
		t.Helper()
		for _, want := range all {
			b := make([]byte, 4096)
			if n, _, err := manager.ReadFrom(b); err != nil || string(b[:n]) != want {
				t.Fatalf("got %q, %v; want %q", b[:n], err, want)
			}
		}
	}
	log := slog.New(slog.DiscardHandler)

	n := NewNotifier("notify", log)
	n.Status("a\nMAINPID=1", false)
	n.Status("b", true)
	n.Status("c", true)
	n.Stopping()
	n.Stopping()
	expect("STATUS=a MAINPID=1\n", "STATUS=b\nREADY=1\n", "STATUS=c\n", "STOPPING=1\n")

	n = NewNotifier("notify", log)
	n.readyTimeout = time.Millisecond
	n.Status("catching up", false)
	expect("STATUS=catching up\n", "READY=1\n")

	n = NewNotifier("notify", log)
	n.Stopping()
	n.Status("late", true)
	expect("STOPPING=1\n", "STATUS=late\n")
}
