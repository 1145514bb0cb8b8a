package node

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// Two modules that run until register 1 has a value. The second writes "x" into register 0 before.
//
//	(import "dmalloc" "size" (func (param i32) (result i64)))
//	(import "dmalloc" "write" (func (param i32 i64 i32 i32) (result i32)))
//	(memory 1) (data (i32.const 0) "x")
//	(func (export "run")
//	  (drop (call 1 (i32.const 0) (i64.const 0) (i32.const 0) (i32.const 1)))     in the second only
//	  (loop (br_if 0 (i64.lt_s (call 0 (i32.const 1)) (i64.const 0)))))
func waits(writes bool) []byte {
	section := func(id byte, content string) string { return string([]byte{id, byte(len(content))}) + content }
	write := ""
	if writes {
		write = "\x41\x00\x42\x00\x41\x00\x41\x01\x10\x01\x1a"
	}
	body := "\x00" + write + "\x03\x40\x41\x01\x10\x00\x42\x00\x53\x0d\x00\x0b\x0b"
	return []byte("\x00asm\x01\x00\x00\x00" +
		section(1, "\x03\x60\x01\x7f\x01\x7e\x60\x04\x7f\x7e\x7f\x7f\x01\x7f\x60\x00\x00") +
		section(2, "\x02\x07dmalloc\x04size\x00\x00\x07dmalloc\x05write\x00\x01") +
		section(3, "\x01\x02") + section(5, "\x01\x00\x01") + section(7, "\x01\x03run\x00\x02") +
		section(10, "\x01"+string(rune(len(body)))+body) + section(11, "\x01\x00\x41\x00\x0b\x01x"))
}

// The node that runs a job may have missed the news that its module was replaced or removed. A client from outside stands for
// that node here, because nobody sends it the news.
func TestJobIsFoundInTheCurrentDirectory(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1)
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	heap := h.nodes[1].heap
	if _, err := heap.AddJob(ctx, "waits", waits(false)); err != nil {
		t.Fatal(err)
	}
	outside, err := client.Dial(ctx, h.nodes[0].cfg.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	if _, err := outside.Jobs(ctx); err != nil {
		t.Fatal(err)
	}

	second, err := heap.AddJob(ctx, "waits", waits(true))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := outside.ForNodes.FindJob(ctx, "waits"); err != nil || got != second {
		t.Errorf("after it was replaced: %+v, %v; want %+v", got, err, second)
	}
	if err := heap.DropJob(ctx, "waits"); err != nil {
		t.Fatal(err)
	}
	if got, err := outside.ForNodes.FindJob(ctx, "waits"); message.CodeOf(err) != message.NoSuchJob {
		t.Errorf("after it was removed: %+v, %v", got, err)
	}
	if jobs, err := outside.Jobs(ctx); err != nil || len(jobs) != 0 {
		t.Errorf("listed after it was removed: %+v, %v", jobs, err)
	}
}

// A job whose node goes away is run again, if it has written nothing. It does not matter whether that is the node that the
// client has asked, or the one that it has passed the job on to.
func TestJobOutlivesItsNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                   string
		passed, writes, killed bool
	}{
		{"where it was asked", false, false, true},
		{"elsewhere", true, false, true},
		{"stopped where it was asked", false, false, false},
		{"writes where it was asked", false, true, true},
		{"writes elsewhere", true, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHerd(t, 5, 60000)
			ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
			defer cancel()
			if _, err := h.nodes[4].heap.AddJob(ctx, "waits", waits(c.writes)); err != nil {
				t.Fatal(err)
			}
			h.await("the module", func() bool {
				return !slices.ContainsFunc(slices.Collect(maps.Values(h.nodes)), func(n *Node) bool { return len(n.directory.Load().Jobs) == 0 })
			})
			// The client asks node 0 first. It keeps both registers, and is the only one that does, or it keeps none.
			first, second := h.registers(!c.passed)
			outside, err := client.Dial(ctx, h.nodes[0].cfg.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer outside.Close()
			var x message.JobResult
			var failed error
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				x, failed = outside.RunJob(ctx, message.JobRequest{Job: "waits", Addresses: []message.JobAddress{{Number: first}, {Number: second}}})
			}()
			at := message.NoNode
			h.await("the job", func() bool {
				for id, n := range h.nodes {
					if n.jobs.Running() > 0 {
						at = id
					}
				}
				return at != message.NoNode
			})
			if c.writes {
				h.await("its write", func() bool {
					r, err := h.nodes[4].heap.ReadRegister(ctx, first)
					return err == nil && string(r.Value) == "x"
				})
			}
			n := h.nodes[at]
			if c.killed { // the others see it as they see a SIGKILL
				_ = n.transport.Close()
			} else { // as Close begins
				n.cancel()
			}
			delete(h.nodes, at)
			if _, err := h.any().heap.WriteRegister(ctx, second, nil); err != nil { // before a job's time is over
				t.Fatal(err)
			}
			n.Close()
			<-ended
			switch {
			case c.writes && (message.CodeOf(failed) != message.Unavailable || !strings.Contains(failed.Error(), "may be there")):
				t.Errorf("a job that had written ends with %+v, %v", x, failed)
			case !c.writes && (failed != nil || x.Node == at):
				t.Errorf("a job that had written nothing ends with %+v, %v", x, failed)
			}
		})
	}
}

// registers are two of which node 0 keeps both and every other node one at most, or of which it keeps none.
func (h *herd) registers(kept bool) (first, second uint64) {
	keepers := func(a uint64) []message.NodeID { return h.nodes[0].registerNodes(message.RegisterID{Address: a}) }
	for slices.Contains(keepers(first), 0) != kept {
		first++
	}
	for second = first + 1; ; second++ {
		both := slices.DeleteFunc(keepers(second), func(id message.NodeID) bool { return !slices.Contains(keepers(first), id) })
		if kept && len(both) == 1 && both[0] == 0 || !kept && !slices.Contains(keepers(second), 0) {
			return first, second
		}
	}
}
