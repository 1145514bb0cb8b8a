package node

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
)

// stallWriteBack starts a write-back in a company that is held back, and returns the function that sends its PAGEOUT.
func stallWriteBack(t *testing.T, c *liveCompany) (send func()) {
	t.Helper()
	c.mu.Lock()
	defer c.release()
	c.writing = false
	c.write()
	if len(c.after) != 1 || c.set.Sent() == 0 {
		t.Fatal("there is nothing to write back")
	}
	send, c.after = c.after[0], nil
	return send
}

// An edit that goes through the log waits for all acknowledged edits, also for one that is newer than the write-back in flight.
func TestLiveEditDuringWriteBackSurvivesDrain(t *testing.T) {
	t.Parallel()
	h, ctx := smallLiveHeap(t, directory.Latest)
	heap := h.nodes[0].heap
	const name = "cursors/ann"
	setEntry(ctx, t, heap, name, "a", "logged")
	n, _ := h.holdBack(ctx, "ann") // the stalled write-back ends the hold
	c := n.lives.open(1)
	setEntry(ctx, t, heap, name, "b", "in flight")
	send := stallWriteBack(t, c)
	setEntry(ctx, t, heap, name, "c", "in memory")

	n.lives.mu.Lock()
	n.lives.demand[c.r.ID] += 1 << 40 // without room to reserve, the next edit goes through the log
	n.lives.mu.Unlock()
	edited := make(chan error, 1)
	go func() {
		_, err := heap.EditDocument(ctx, name, insertion("last", "through the log"), client.AnyVersion)
		edited <- err
	}()
	h.wait("the edit waits for the write-back", func() bool {
		c.mu.Lock()
		defer c.release()
		return len(c.drains) > 0
	})
	send()
	if err := <-edited; err != nil {
		t.Fatal(err)
	}
	d, _, err := heap.Document(ctx, name)
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Entries) != 4 {
		t.Errorf("4 entries were acknowledged, and the document has: %s", texts(d))
	}
}
