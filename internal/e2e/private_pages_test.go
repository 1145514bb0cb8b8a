//go:build long

package e2e

import (
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

func halfElsewhere(m message.Mapped) bool { return m.Elsewhere >= m.Size/2 && m.Copies == 2 }

// paged starts heap.c on node 0, and waits until half of its heap is elsewhere.
func (h hosting) paged() *process {
	h.t.Helper()
	p := h.begin(0, binary, "run", "--keep", "5MiB", compiled(h.t, "heap"))
	p.says("ready")
	h.memory("heap", halfElsewhere)
	return p
}

// MAPD1, SWAP5: workers are killed, and one after the other both machines that kept the pages at first.
func TestPrivatePagesSurvive(t *testing.T) {
	h := host(t, "-n", "3")
	p := h.paged()
	h.refuses("r 0x540000008000 8", "forbidden")
	for node := range 3 {
		h.signalWorker(node, syscall.SIGKILL)
	}
	h.must("kill 1 --machine")
	h.memory("heap", func(m message.Mapped) bool { return m.Copies == 1 })
	h.must("revive 1")
	h.memory("heap", halfElsewhere)
	h.must("kill 2 --machine")
	_ = p.in.Close()
	for i := range 6 {
		time.Sleep(50 * time.Millisecond)
		h.signalWorker(i%2, syscall.SIGKILL)
	}
	p.finishes()
}

func TestLostPrivatePagesDoNotReadAsZeros(t *testing.T) {
	h := host(t, "-n", "3")
	p := h.paged()
	h.must("kill 1 --machine")
	h.must("kill 2 --machine --yes")
	_ = p.in.Close()
	if err := p.cmd.Wait(); p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGBUS {
		t.Fatalf("%v: %s", err, p.said())
	}
	p.complains("heap at 0x54", "are lost")
}

// A cluster that ends in order brings private pages back, and saves shared ones.
func TestProgramsOutliveTheCluster(t *testing.T) {
	data := t.TempDir()
	h := host(t, "-n", "3", "--data", data)
	private, shared := h.paged(), h.hand(1, "hand", "kept")
	shared.want("store 8192 7", "7")
	_ = h.live.in.Close()
	h.check(h.cmd.Wait())
	private.finishes()
	shared.want("load 8192", "SIGBUS")
	shared.complains("kept is no longer available", "its node stopped")
	hosting{live: start(t, "--data", data)}.holds("kept+8192", 7)
}
