package trace

import (
	"encoding/binary"
	"encoding/json"

	"dmalloc/message"
)

// Kind says what an event is. The names appear in JSON.
type Kind string

// The kinds of messages. The comments say which fields of the Event apply. Request and Reply belong to dmalloc's own protocol,
// and the others to Raft.
const (
	Request Kind = "request" // Op, and for memory Address and Size
	Reply   Kind = "reply"   // Status, and Index if the request was logged
	// Append is AppendEntries. It has the Count entries that end at Index, and LogTerm is the term of the entry before them. If
	// Count is 0, it only announces the commit index, Commit.
	Append Kind = "append"
	// Ack is the reply to an Append: the follower's log matches up to Index. If Rejected is set, Index is the entry that does
	// not match, LogTerm is its term in the follower's log, if it is there, and Last is the end of that log.
	Ack Kind = "ack"

	Heartbeat    Kind = "heartbeat"     // recorded only on request
	HeartbeatAck Kind = "heartbeat_ack" // likewise
	Confirm      Kind = "confirm"       // a heartbeat by which a leader confirms its leadership for a read (ReadIndex)
	ConfirmAck   Kind = "confirm_ack"
	PreVote      Kind = "prevote" // Index and LogTerm describe the candidate's last entry
	PreVoteReply Kind = "prevote_reply"
	Vote         Kind = "vote" // like PreVote
	VoteReply    Kind = "vote_reply"
	Transfer     Kind = "transfer"   // TimeoutNow: the leader tells its successor to start an election
	NewerTerm    Kind = "newer_term" // the reply to a message from an earlier term
	Snapshot     Kind = "snapshot"   // the state up to Index, of Size bytes
)

// The kinds of local events.
const (
	Start      Kind = "start"      // the process has restarted
	Disconnect Kind = "disconnect" // a Raft connection with node Other has closed
	Timeout    Kind = "timeout"    // the election timer has expired
	Leader     Kind = "leader"     // node Other leads in Term
	StepDown   Kind = "step_down"  // this node no longer leads
	SyncVote   Kind = "sync_vote"  // Term, and the vote for node Other if there is one, are on disk
	Sync       Kind = "sync"       // Count entries up to Index are on disk; they replace a log that ended at Last, if that is set
	Commit     Kind = "commit"     // Count entries up to Index are now known to be committed
	Apply      Kind = "apply"      // Count entries up to Index; Op is the first operation of a single entry
	Restore    Kind = "restore"    // a snapshot has replaced the state, up to Index
	Read       Kind = "read"       // the state was read for request ID
	Note       Kind = "note"       // a remark of the shell's client, in Detail
)

// Way says what the recording node did with a message.
type Way uint8

const (
	Local    Way = iota // the event is not a message
	Sent                // it sent the message
	Received            // it received the message
	Dropped             // an injected fault dropped the message on this node, which is its sender or a relay
	Withheld            // it did not send the message, because that would have broken a promise to a leader with a lease
)

// Values of Event.Detail.
const (
	NoOp       = "no-op"             // Append: the last entry is the empty one with which a leader begins its term
	Membership = "membership change" // Append: the last entry changes the owners
	UnderLease = "lease"             // Read: no messages were needed
	Confirmed  = "confirmed"         // Read: a majority has confirmed the leader
	Decision   = "decision"          // Request: the CHANGE that commits a transaction over several companies
)

// Values of Event.Change.
const (
	Joins    = "joins as a learner"
	Promoted = "is promoted to a voter"
	Leaves   = "is removed"
)

// Shell stands for a client in Node, From and To.
const Shell = message.NoNode

// Event is one thing that happened on one node. The comments on the kinds say which fields apply. Terms and indexes include the
// company's generation.
type Event struct {
	US   int64          `json:"us"`   // Unix microseconds, by the clock of Node
	Node message.NodeID `json:"node"` // the node that recorded the event
	Kind Kind           `json:"kind"`
	Way  Way            `json:"way,omitempty"`
	From message.NodeID `json:"from,omitempty"` // the sender of a message
	To   message.NodeID `json:"to,omitempty"`   // its receiver

	// The fields of Raft's events.
	Company  message.CompanyID `json:"company,omitempty"`
	Term     uint64            `json:"term,omitempty"`
	Index    uint64            `json:"index,omitempty"`    // usually the last entry that the event concerns
	Count    uint64            `json:"count,omitempty"`    // the number of entries, which end at Index
	Commit   uint64            `json:"commit,omitempty"`   // the leader's commit index
	Last     uint64            `json:"last,omitempty"`     // another index: see Ack, Sync and the field Change
	LogTerm  uint64            `json:"log_term,omitempty"` // the term of one entry: see Append, Ack and PreVote
	Rejected bool              `json:"rejected,omitempty"` // an Ack or the reply to a vote request says no
	// FirstTerm and LastTerm are those of the entries in an Append or a Sync.
	FirstTerm uint64 `json:"first_term,omitempty"`
	LastTerm  uint64 `json:"last_term,omitempty"`
	// Other is a third node, or nil. For a received vote request, it is the leader that the voter knew. For a refused vote, it is
	// the node that has the vote.
	Other  *message.NodeID `json:"other,omitempty"`
	Detail string          `json:"detail,omitempty"` // one of the values above, or the text of a Note
	// Change is set for an Append with an uncommitted change of membership. It says what becomes of node Other in entry Last.
	Change string `json:"change,omitempty"`

	// The fields of requests and replies.
	ID      uint32           `json:"id,omitempty"` // pairs a request or a Confirm with its reply; 0 if the request is anonymous
	Op      message.Op       `json:"op,omitempty"`
	Status  message.Code     `json:"status,omitempty"`
	Address message.Addr     `json:"address,omitempty"`
	Size    uint64           `json:"size,omitempty"`
	Via     []message.NodeID `json:"via,omitempty"` // the nodes that relayed the shell's request
}

// MessageKey is equal for the events of one message on different nodes. A retransmission has the same key as the original.
type MessageKey struct {
	kind                       Kind
	from, to                   message.NodeID
	company                    message.CompanyID
	term, index, count, commit uint64
	id                         uint32
	op                         message.Op
	status                     message.Code
	rejected                   bool
}

// Message returns the key of the message that e is about.
func (e *Event) Message() MessageKey {
	k := MessageKey{
		kind:     e.Kind,
		from:     e.From,
		to:       e.To,
		company:  e.Company,
		term:     e.Term,
		index:    e.Index,
		count:    e.Count,
		commit:   e.Commit,
		id:       e.ID,
		op:       e.Op,
		status:   e.Status,
		rejected: e.Rejected,
	}
	if e.Kind == Reply { // only its sender knows the operation, and only the leader the company
		k.op = 0
		k.company = 0
		k.term = 0
		k.index = 0
	}
	return k
}

// Routine reports whether an operation is polling or gossip, which traces omit.
func Routine(op message.Op) bool {
	switch op {
	case message.NONE, message.TEST, message.ALIVE, message.GOSSIP, message.PEER,
		message.TRACE, message.STEP, message.STATUS, message.PULSE,
		message.DIRECTORY, message.FORMAT, message.WHOISLEADER, message.ELECTIONS,
		message.LOG, message.MEMBER, message.FAULTS, message.CHRONICLE,
		message.FEED, message.RENEW, message.MAPD, message.KEPT,
		message.REGCONF, message.REGDIGEST, message.REGLIARS, message.SPACE:
		return true
	}
	return false
}

// RequestID returns the ID of the events of a request or of its reply. It is a short hash of the client's ID and sequence number.
func RequestID(m *message.Message) uint32 {
	if m.Client == (message.ClientID{}) {
		return 0
	}
	return binary.LittleEndian.Uint32(m.Client[:]) + uint32(m.Seq)
}

// OfRequest returns the event of a request. It copies a field only for operations in which that cannot be user data (TRACE1): the
// Size of a CAS, for example, is the expected value.
func OfRequest(way Way, from, to message.NodeID, m *message.Message) Event {
	e := Event{Kind: Request, Way: way, From: from, To: to, Company: m.Company, ID: RequestID(m), Op: m.Op}
	switch m.Op {
	case message.MALLOC, message.READ, message.WRITE, message.LEASE, message.REVOKE:
		e.Address, e.Size = m.Address, m.Size
	case message.FREE, message.CAS, message.ADD, message.DUMP, message.REGTAG, message.REGGET, message.REGPUT:
		e.Address = m.Address
	case message.CHANGE:
		if len(m.Blocks) > 0 { // the blocks name the other companies of a transaction
			e.Detail = Decision
		}
	}
	return e
}

// OfReply returns the event of a reply to a request with the operation op.
func OfReply(way Way, from, to message.NodeID, op message.Op, a *message.Message) Event {
	e := Event{
		Kind:    Reply,
		Way:     way,
		From:    from,
		To:      to,
		Company: a.Company,
		ID:      RequestID(a),
		Op:      op,
		Status:  a.Status,
	}
	if op.Logged() { // the reply names the log entry of the request
		e.Term, e.Index = a.Term, a.Index
	}
	return e
}

// Query is the data of a TRACE request.
type Query struct {
	Cursor
	Heartbeats bool `json:"heartbeats,omitempty"` // record and return heartbeats too
}

// Cursor is a position in the events of one node. The zero Cursor is before all events that the node still has.
type Cursor struct {
	Run  uint64 `json:"run,omitempty"`  // identifies the node's process; a cursor of another process is like the zero Cursor
	Next uint64 `json:"next,omitempty"` // the number of the next event
}

// Batch is the data of the reply to TRACE.
type Batch struct {
	Cursor          // after Events
	Events  []Event `json:"events"`
	More    bool    `json:"more,omitempty"`   // further events are ready
	Missed  uint64  `json:"missed,omitempty"` // events after the request's cursor that have been overwritten
	SinceUS int64   `json:"since_us"`         // when the node began to record
	NowUS   int64   `json:"now_us"`
	Host    string  `json:"host"` // the machine's name; processes on one machine share a clock
}

// Request returns the request for the events after c. It also keeps the node recording for a few seconds.
func (c *Cursor) Request(heartbeats bool) *message.Message {
	m := message.New(message.TRACE)
	m.Data = message.JSON(Query{*c, heartbeats})
	return m
}

// Read decodes the reply to a Request, and advances c.
func (c *Cursor) Read(a *message.Message) (b Batch, err error) {
	if err := json.Unmarshal(a.Data, &b); err != nil {
		return Batch{}, message.Errorf(message.Internal, "node %s sent an invalid trace: %v", a.Source, err)
	}
	*c = b.Cursor
	return b, nil
}
