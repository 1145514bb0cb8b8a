package matrix

import (
	"bytes"
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A named allocation takes two steps: its company allocates the block, and then a node records the name in the directory. This
// file kills an owner between the two, and later frees the name. If the company is recovered from that owner, its stale state
// has the first step only. Completing that step must not bring the name back after the recovery has returned.

// pendingName is the name of that allocation.
const pendingName = "pending"

// killWithPendingName kills an owner of a company while a new name there waits for the directory. It then frees the name.
func (r *run) killWithPendingName(company message.CompanyID, owner message.NodeID) {
	claimed := make(chan struct{}, 1) // signaled when a node is about to record the name
	killed := make(chan struct{})
	// Make that node wait until the owner is killed. The trace function of its client runs before the NAME request is sent.
	for _, n := range r.Nodes {
		heap := n.Heap()
		defer heap.SetTrace(nil)
		heap.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Op == message.NAME && bytes.Contains(m.Data, message.JSON(pendingName)) {
				wait.Signal(claimed)
				<-killed
			}
		})
	}

	// Send the named allocation straight to the company.
	ctx, cancel := context.WithTimeout(r.ctx, patience/2)
	defer cancel()
	answered := make(chan struct{})
	go func() { // ends with ctx; the check does not depend on the outcome
		defer close(answered)
		m := message.New(message.MALLOC)
		m.Size = 64
		m.Data = []byte(pendingName)
		_, _ = r.admin.RPC.Forward(ctx, company, m)
	}()
	select {
	case <-claimed:
		time.Sleep(100 * time.Millisecond) // for the entry to reach the owner
	case <-answered: // it has ended without reaching the second step
	}
	close(killed)
	r.Kill(owner)
	<-answered
	r.freePendingName()
}

func (r *run) freePendingName() {
	r.await("free the name "+pendingName, func(ctx context.Context) error {
		a, err := r.admin.Named(ctx, pendingName)
		if message.CodeOf(err) == message.NotAllocated {
			return nil
		}
		if err != nil {
			return err
		}
		return r.admin.Free(ctx, a)
	})
}

// expectSettledName checks that the name does not appear while pass lets time pass. It is called after a recovery of the company
// of pendingName.
func (r *run) expectSettledName(pass func()) {
	exists := func() (found bool) {
		r.await("look up the name "+pendingName, func(ctx context.Context) error {
			_, err := r.admin.Named(ctx, pendingName)
			found = err == nil
			if message.CodeOf(err) == message.NotAllocated {
				return nil
			}
			return err
		})
		return found
	}

	before := exists()
	pass()
	if exists() && !before {
		r.fail(history.Defect, "the name %s was absent when the recovery returned, and has appeared since", pendingName)
	}
	r.freePendingName()
}
