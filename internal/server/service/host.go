package service

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// Reply sends the response to a request. It may be called from any goroutine.
type Reply = func(*message.Message)

// Handler serves one operation. It must not block: slow work goes to another goroutine, which replies.
type Handler = func(m *message.Message, reply Reply)

// Host is all that a service may use of its node. The methods are safe for concurrent use.
type Host interface {
	// ID returns the node's ID.
	ID() message.NodeID
	// Dir returns the node's data directory.
	Dir() string
	// Log returns the node's logger.
	Log() *slog.Logger
	// Context is canceled when the node stops.
	Context() context.Context
	// Directory returns the newest directory that the node knows. The caller must not modify it.
	Directory() *message.Directory
	// Heap returns the node's own client. It is nil in a constructor, and set before any replica starts.
	Heap() *client.Heap
	// Replica returns the local replica of a company, or nil if there is none.
	Replica(message.CompanyID) *owner.Replica
	// Replicas returns all local replicas.
	Replicas() []*owner.Replica

	// Redirect replies that this node has no replica of m's company, and names the nodes that do.
	Redirect(m *message.Message, reply Reply)
	// Route returns the local replica that may serve m. If there is none, it replies to m and returns nil.
	Route(m *message.Message, reply Reply) *owner.Replica
	// Admit is Route for a request that will be appended to the Raft log. It also refuses invalid arguments, and what the
	// cluster's format does not allow.
	Admit(m *message.Message, reply Reply) *owner.Replica
	// Submit serves m as if no service had a handler for it: it proposes m to its company or the directory, or reads.
	Submit(m *message.Message, reply Reply)
	// RejectLate returns a refusal if this process has stalled (was paused) after the moment since, at which m arrived, and m
	// could do harm if it ran now. It returns nil if m may run.
	RejectLate(m *message.Message, since stall.Moment) *message.Message

	// Slow runs f in the background, with a timeout, and replies with its result. The node runs only a few such functions at a
	// time, each in a query slot. Slow replies Busy if no slot is free.
	Slow(m *message.Message, reply Reply, timeout time.Duration, f func(context.Context) (*message.Message, error))
	// Go runs f in a goroutine that the node waits for when it stops. It returns false if the node is stopping.
	Go(f func()) bool
}

// QueryTimeout ends a query before its client gives up. Work that grows with the data belongs in package tasks.
const QueryTimeout = 4500 * time.Millisecond

// Query runs f through [Host.Slow], and replies with its result encoded as JSON.
func Query(h Host, m *message.Message, reply Reply, timeout time.Duration, f func(context.Context) (any, error)) {
	h.Slow(m, reply, timeout, func(ctx context.Context) (*message.Message, error) {
		v, err := f(ctx)
		if err != nil {
			return nil, err
		}

		a := m.Answer(message.Done, "")
		a.Data, err = json.Marshal(v)
		if err != nil {
			return nil, message.Errorf(message.Internal, "%v", err)
		}
		if len(a.Data) > message.MaxData {
			return nil, message.Errorf(message.InvalidArgument, "the result is %d bytes long, but the limit is %d; use LIMIT or a smaller count", len(a.Data), message.MaxData)
		}
		return a, nil
	})
}

// View calls f with the state of a heap company's replica, under the replica's lock. It does nothing for the directory. An error
// means that the replica is withdrawn, and that f has not run to its end: see [owner.Replica.View].
func View(r *owner.Replica, f func(*company.Company)) error {
	return r.View(func(m owner.Machine) {
		if h, ok := m.(*owner.Heap); ok {
			f(h.Company)
		}
	})
}

// Peers returns the nodes other than self that may have data of a company: its owners first, then all the others that
// have not left.
func Peers(d *message.Directory, self message.NodeID, id message.CompanyID) (all []message.NodeID) {
	if c := d.Company(id); c != nil {
		all = c.OwnerNodes()
	}
	for _, n := range d.Nodes {
		if !n.Gone && !slices.Contains(all, n.ID) {
			all = append(all, n.ID)
		}
	}
	return slices.DeleteFunc(all, func(n message.NodeID) bool { return n == self })
}
