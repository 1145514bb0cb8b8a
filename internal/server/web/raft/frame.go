package raft

import (
	"strings"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// frame is the data of one server-sent event. All times are Unix milliseconds (RAFT2).
type frame struct {
	AtMS       float64           `json:"at_ms"` // it has the events up to this time, except those of a node that answers late
	Company    message.CompanyID `json:"company"`
	ElectionMS int64             `json:"election_ms"` // the minimum election timeout
	Events     []event           `json:"events"`      // oldest first
	Logs       *logs             `json:"logs,omitempty"`
	Omitted    uint64            `json:"omitted,omitempty"`
}

// logs is the state of the replicas, each of which answered at some time between FromMS and AtMS.
type logs struct {
	FromMS   float64           `json:"from_ms"`
	AtMS     float64           `json:"at_ms"`
	Replicas []replica         `json:"replicas"`
	Held     bool              `json:"held,omitempty"` // the company is under the fault `raft hold`
	Pending  []raftlog.Message `json:"pending,omitempty"`
}

// replica is the part of a raftlog.Replica that the stream publishes.
type replica struct {
	Node     message.NodeID  `json:"node"`
	Role     string          `json:"role"`
	Term     uint64          `json:"term"`
	Vote     *message.NodeID `json:"vote"`
	Commit   uint64          `json:"commit"`
	First    uint64          `json:"first"`
	Last     uint64          `json:"last"`
	Entries  []raftlog.Entry `json:"entries"`
	SilentMS int64           `json:"silent_ms"`
	State    string          `json:"state,omitempty"`
}

func replicaOf(r raftlog.Replica) replica {
	return replica{
		Node:     r.Node,
		Role:     r.Role,
		Term:     r.Term,
		Vote:     r.Vote,
		Commit:   r.Commit,
		First:    r.First,
		Last:     r.Last,
		Entries:  r.Entries,
		SilentMS: r.SilentMS,
		State:    r.State,
	}
}

// event is a trace.Event as the stream publishes it. Kind determines which fields apply and what they mean; see trace.Kind.
type event struct {
	AtMS     float64         `json:"at_ms"`
	Node     message.NodeID  `json:"node"`
	Kind     string          `json:"kind"`
	Way      string          `json:"way,omitempty"`  // for a message: sent, received, dropped or withheld
	From     *message.NodeID `json:"from,omitempty"` // nil for a client, like To
	To       *message.NodeID `json:"to,omitempty"`
	Term     uint64          `json:"term"`
	Index    uint64          `json:"index"`
	Count    uint64          `json:"count"`
	Commit   uint64          `json:"commit"`
	Replaced uint64          `json:"replaced,omitempty"` // for a sync that overwrites entries, the old end of the log
	Rejected bool            `json:"rejected,omitempty"`
	Other    *message.NodeID `json:"other,omitempty"`
	ID       uint32          `json:"id,omitempty"`
	Detail   string          `json:"detail,omitempty"` // the operation of a request, the status of a reply, or trace.Event.Detail
}

var ways = map[trace.Way]string{trace.Sent: "sent", trace.Received: "received", trace.Dropped: "dropped", trace.Withheld: "withheld"}

// concerns reports whether the stream of a company shows an event. Of the requests, it shows those that change or read the heap,
// which leaves out the polls of the dashboard itself.
func concerns(e *trace.Event, company message.CompanyID) bool {
	switch e.Kind {
	case trace.Start:
		return true
	case trace.Disconnect, trace.Apply:
		return false
	case trace.Request, trace.Reply, trace.Read:
		return e.Company == company && (e.Op.Logged() || e.Op == message.READ)
	}
	return e.Company == company
}

// convert returns the event for e, whose node's clock is aheadUS ahead of this one.
func convert(e *trace.Event, aheadUS int64) event {
	x := event{
		AtMS:     float64(e.US-aheadUS) / 1000,
		Node:     e.Node,
		Kind:     string(e.Kind),
		Way:      ways[e.Way],
		Term:     e.Term,
		Index:    e.Index,
		Count:    e.Count,
		Commit:   e.Commit,
		Rejected: e.Rejected,
		Other:    e.Other,
		ID:       e.ID,
		Detail:   e.Detail,
	}
	// Only a message has a sender and a receiver, and trace.Shell stands for any client.
	if e.Way != trace.Local && e.From != trace.Shell {
		x.From = new(e.From)
	}
	if e.Way != trace.Local && e.To != trace.Shell {
		x.To = new(e.To)
	}

	switch e.Kind {
	case trace.Sync:
		x.Replaced = e.Last
	case trace.Request:
		x.Detail = e.Op.String()
	case trace.Reply:
		x.Detail = "OK"
		x.Rejected = e.Status != message.Done
		if x.Rejected {
			x.Detail = strings.ReplaceAll(e.Status.String(), "_", " ")
		}
	}
	return x
}
