package stepping

import (
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
)

const (
	MaxPending      = 256      // messages in the queue of one replica; further ones are lost
	MaxPendingBytes = 64 << 20 // of the entries in those messages, unless there is only one message
	MaxIDs          = 1024     // in one Action
)

// Action is what a user asks for.
type Action struct {
	Do   string         // Deliver, Drop or Timeout
	IDs  []uint64       // the messages, in order; a later one may be the reply to an earlier one; Deliver without IDs takes the oldest
	Node message.NodeID // for Timeout

	// Select, if not nil, replaces IDs. It takes the messages that are pending when the action begins, oldest first, and not
	// those that they cause.
	Select *Selection
}

// The values of Action.Do.
const (
	Deliver = "deliver"
	Drop    = "drop"
	Timeout = "timeout"
)

// Step is the result of delivering or dropping one message, or of a timeout.
type Step struct {
	Message *raftlog.Message `json:"message,omitempty"` // nil for a timeout
	Node    message.NodeID   `json:"node"`              // the receiver, or the node that timed out
	Lost    bool             `json:"lost,omitempty"`    // the message did not reach the node
	Text    string           `json:"text"`              // what the node did, as the predicate of a sentence about it
	Sent    []uint64         `json:"sent"`              // the messages that it queued

	Detailed string `json:"-"` // replaces Text for people, if the step overwrote entries, or is Lost (then it needs no subject)
}

// Request is the data of a STEP, which directs one held replica. The reply to every request except Term is a Replica.
//
// Users refer to queued messages by number, and a number must be unique among all replicas of the company. The client ensures
// that with Next, Number and Again.
type Request struct {
	Do     string          `json:"do"`
	Next   uint64          `json:"next,omitempty"`   // the lowest number that no replica has given to a message
	Number bool            `json:"number,omitempty"` // number the new messages, and those in Again
	Again  []uint64        `json:"again,omitempty"`  // numbers that two replicas have used, because of concurrent clients
	About  raftlog.Message `json:"about,omitzero"`   // the message that the request concerns
	Count  uint64          `json:"count,omitempty"`  // its meaning depends on Do: see Await, Find and Term
	// Epoch is not 0 while the company's owners are changing. A leader then waits until it has the directory of that epoch, and
	// takes the next step of the change.
	Epoch uint64 `json:"epoch,omitempty"`
}

// The values of Request.Do, in addition to Drop and Timeout.
const (
	Look   = "look"   // only report the state
	Expect = "expect" // prepare for the message About
	Send   = "send"   // send the message About
	Await  = "await"  // wait until more than Count messages have arrived from the sender of About
	Age    = "age"    // act as if an election timeout had passed since the replica last heard from its leader
	Find   = "find"   // wait until the log has the request whose trace.RequestID is Count
	Term   = "term"   // sent by a leader: reply, in the message's Term, with the last term that replica Count has saved, or 0
)

// Changes reports whether a request carries out a user's action, as opposed to preparing or observing one.
func (q Request) Changes() bool { return q.Do == Send || q.Do == Drop || q.Do == Timeout }

// Message returns the STEP message for a company.
func (q Request) Message(company message.CompanyID) *message.Message {
	m := message.New(message.STEP)
	m.Company = company
	m.Data = message.JSON(q)
	return m
}

// Replica is the state of a held replica.
type Replica struct {
	raftlog.Replica // Entries has only indexes and terms, and is empty after a Look

	Voters   int               `json:"voters"`
	Grants   int               `json:"grants"` // the votes or pre-votes of its campaign, including its own
	Pending  []raftlog.Message `json:"pending"`
	NextID   uint64            `json:"next_id"`
	Arrived  uint64            `json:"arrived"`            // messages from the sender of Request.About
	Overflow uint64            `json:"overflow,omitempty"` // messages that were lost because the queue was full
	Withheld uint64            `json:"withheld,omitempty"` // messages that would have broken a promise to a leader with a lease
	Lost     string            `json:"lost,omitempty"`     // after a Send, why the message cannot arrive
	Found    raftlog.Entry     `json:"found,omitzero"`     // after a Find
}

// Fate is the outcome of a proposed entry.
type Fate int

const (
	Undecided Fate = iota
	Committed
	Discarded
)

// FateOf returns the fate of an entry, as far as the replicas in v know it.
func FateOf(e raftlog.Entry, v raftlog.View) Fate {
	for _, r := range v.Replicas {
		// Look at the replica's committed entry at e's index or, if it has not committed that far, at its last committed one.
		switch committed, ok := r.Entry(min(r.Commit, e.Index)); {
		case !ok: // the replica has not reported that entry
		case committed.Index == e.Index && committed.Term == e.Term:
			return Committed
		case committed.Index == e.Index || committed.Term > e.Term: // terms never decrease along a log
			return Discarded
		}
	}
	return Undecided
}
