package node

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// ownersTimeout is how long a check of readiness waits for the other owners. It is about as long as `status` waits.
	ownersTimeout = 900 * time.Millisecond
	// readinessLifetime limits the rate of those checks, because anybody may ask for /readyz.
	readinessLifetime = 200 * time.Millisecond
)

// readiness is the result of the last check.
type readiness struct {
	mu      wait.Mutex // held during a check
	why     string     // why the cluster cannot rely on this node; "" if it can
	checked time.Time
}

// unreliable returns why the cluster cannot rely on this node, or "" if it can. It uses the rule of `status`.
func (n *Node) unreliable() string {
	r := &n.readiness
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.checked) >= readinessLifetime {
		r.why = n.compareWithOwners()
		r.checked = time.Now()
	}
	return r.why
}

// compareWithOwners asks the other owners of this node's companies for their status, and returns why this node is not ready, or
// "". A follower cannot tell by itself that it lags, or that its leader does not hear it. The check ends as soon as the answers
// so far show that the node is ready, so that one frozen owner does not delay /readyz on the others.
func (n *Node) compareWithOwners() string {
	ctx, cancel := wait.Within(n.ctx, ownersTimeout)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()

	d := n.directory.Load()
	others := fellowOwners(d, n.cfg.ID)
	answers := make(chan *message.NodeStatus, len(others))
	for _, id := range others {
		asking.Go(func() { answers <- n.statusOf(ctx, id) })
	}

	view := health.View{Directory: d, Statuses: map[message.NodeID]message.NodeStatus{n.cfg.ID: n.Status()}}
	why := health.Unready(view, n.cfg.ID)
	for pending := len(others); pending > 0 && why != ""; pending-- {
		s := <-answers
		if s != nil {
			view.Statuses[s.ID] = *s
			why = health.Unready(view, n.cfg.ID)
		}
	}
	return why
}

// statusOf returns the status of another node, or nil if it does not answer.
func (n *Node) statusOf(ctx context.Context, id message.NodeID) *message.NodeStatus {
	a, err := n.heap.RPC.AskNode(ctx, id, message.New(message.STATUS))
	if err != nil {
		return nil
	}
	s := new(message.NodeStatus)
	if json.Unmarshal(a.Data, s) != nil {
		return nil
	}
	return s
}

// fellowOwners returns the other nodes that own a company together with a node.
func fellowOwners(d *message.Directory, id message.NodeID) (all []message.NodeID) {
	for i := range d.Companies {
		owners := d.Companies[i].OwnerNodes()
		if slices.Contains(owners, id) {
			all = append(all, owners...)
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(other message.NodeID) bool { return other == id })
}
