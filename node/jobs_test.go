package node_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

// A job whose node fails is run again, if it has written nothing. That holds both for the node that the client contacted and for a
// node to which the job was forwarded.
func TestJobOutlivesItsNode(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, c := range []struct {
		name                   string
		passed, writes, killed bool
	}{
		{"on the entry node", false, false, true},
		{"forwarded", true, false, true},
		{"stopped on the entry node", false, false, false},
		{"writes on the entry node", false, true, true},
		{"writes after being forwarded", true, true, true},
	} {
		testcluster.Subtest(t, c.name, func(t *testing.T) {
			h := testcluster.New(t, 5, testcluster.ReplaceAfter(time.Minute))
			ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
			defer cancel()
			if _, err := h.Nodes[4].Heap().AddJob(ctx, "waits", fixture.WaitingJob(c.writes)); err != nil {
				t.Fatal(err)
			}
			h.Wait("the module", func() bool {
				return !slices.ContainsFunc(slices.Collect(maps.Values(h.Nodes)), func(n *node.Node) bool { return len(n.CachedDirectory().Jobs) == 0 })
			})
			// The client contacts node 0 first. Either node 0 is the only one that stores both registers, or it stores neither.
			first, second := pickRegisters(h, !c.passed)
			outside := h.Dial(0)
			var x message.JobResult
			var failed error
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				x, failed = outside.RunJob(ctx, message.JobRequest{Job: "waits", Addresses: []message.JobAddress{{Number: first}, {Number: second}}})
			}()
			at := message.NoNode
			h.Wait("the job", func() bool {
				for id, n := range h.Nodes {
					if n.Jobs().Running() > 0 {
						at = id
					}
				}
				return at != message.NoNode
			})
			if c.writes {
				h.Wait("its write", func() bool {
					r, err := h.Nodes[4].Heap().ReadRegister(ctx, first)
					return err == nil && string(r.Value) == "x"
				})
			}
			n := h.Nodes[at]
			if c.killed { // to the other nodes, this looks like SIGKILL
				_ = n.Transport().Close()
			} else { // like the beginning of Close
				n.Cancel()
			}
			delete(h.Nodes, at)
			if _, err := h.Heap().WriteRegister(ctx, second, nil); err != nil { // before the job times out
				t.Fatal(err)
			}
			n.Close()
			<-ended
			switch {
			case c.writes && (message.CodeOf(failed) != message.Unavailable || !strings.Contains(failed.Error(), "may have been applied")):
				t.Errorf("a job that had written ends with %+v, %v", x, failed)
			case !c.writes && (failed != nil || x.Node == at):
				t.Errorf("a job that had written nothing ends with %+v, %v", x, failed)
			}
		})
	}
}

// pickRegisters returns two registers. If kept is set, node 0 is the only node that stores both. Otherwise it stores neither.
func pickRegisters(h *testcluster.Cluster, kept bool) (first, second uint64) {
	keepers := func(a uint64) []message.NodeID { return h.Nodes[0].RegisterNodes(message.RegisterID{Address: a}) }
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
