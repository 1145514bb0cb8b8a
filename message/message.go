package message

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Flags is the set of a message's flags.
type Flags uint8

const (
	NeedCallback Flags = 1 << iota // send ALIVE before starting the work
	Traced                         // the reply lists the nodes that the request passed through
	PartOf                         // Address is the backing address (Block.Behind) in a block of Txn, not a user's address
	Exclusive                      // a write lease; without the flag, a read lease
	WriteBack                      // the lease holder may buffer writes
	Confirm                        // a READ must be confirmed by a majority, even if the leader has a leader lease
	AskFirst                       // a JOB pauses before its first write and asks for permission
	Receipt                        // add the change to the company's receipt tree: section 18. This is the last available bit
)

// Deferrable marks a CHANGE or PREPARE that may wait for space. The leader sets it if space could still be
// freed by moving keys to another company. A company that lacks the space then replies Busy instead of OutOfMemory, and does not
// store that reply, so a retry can succeed. The flag shares the bit of Exclusive, because Flags has no free bit.
const Deferrable = Exclusive

// Message is the single type that clients, nodes and companies exchange. Section 2 of the package comment describes its fields.
// Where an operation gives a field a meaning of its own, use the operation's [View].
type Message struct {
	Op      Op
	Flags   Flags
	Client  ClientID // with Seq, identifies the request, so that a retry is not applied twice: section 4
	Seq     uint64
	Low     uint64 // the client has the replies to all its requests below this number
	Source  NodeID // the sender on this hop; NoNode for a client
	Target  NodeID // the receiver on this hop
	Final   NodeID // the final destination, or another node that the operation names
	Address Addr
	Size    uint64
	Value   uint64
	Data    []byte
	Company CompanyID
	Epoch   uint64 // of the sender's copy of the directory
	Term    uint64 // a Raft term
	Index   uint64 // a log index
	Txn     Txn    // the transaction, or the allocation that spans companies
	Blocks  []Block
	Status  Code     // of a reply
	Text    string   // of a reply: a message for people
	Path    []NodeID // the nodes that a Traced message has passed through
	Token   uint64   // the lease under which the request is made
	Length  uint64   // the duration of a lease, in milliseconds
	Attempt Attempt  // lets a company refuse a retry whose stored reply it has evicted: section 4
	Caller  Caller   // for whom a node sends or logs the request

	NameChecks []NameCheck // the request fails unless all of them hold
}

// New returns a message with the given operation, whose Source, Target and Final are NoNode.
func New(op Op) *Message {
	return &Message{Op: op, Source: NoNode, Target: NoNode, Final: NoNode}
}

// Answer returns a reply to m with the status c. The reply has the same client, seq and company, and its source and target are
// swapped. Its operation is OK even if it reports an error.
func (m *Message) Answer(c Code, text string) *Message {
	a := new(Message)
	m.AnswerTo(a, c, text)
	return a
}

// AnswerTo is like Answer, but writes the reply into a.
func (m *Message) AnswerTo(a *Message, c Code, text string) {
	*a = Message{
		Op:      OK,
		Client:  m.Client,
		Seq:     m.Seq,
		Source:  m.Target,
		Target:  m.Source,
		Final:   NoNode,
		Company: m.Company,
		Status:  c,
		Text:    text,
	}
}

// Fail returns a reply to m that carries err.
func (m *Message) Fail(err error) *Message {
	return m.Answer(CodeOf(err), truncateText(err.Error()))
}

// truncateText shortens s to MaxText bytes. It drops a character that the cut would split, because Text must be valid UTF-8.
func truncateText(s string) string {
	if len(s) <= MaxText {
		return s
	}
	return strings.ToValidUTF8(s[:MaxText-3], "") + "..."
}

// Err returns the error that a reply carries, or nil for success.
func (m *Message) Err() error {
	if m.Status == Done {
		return nil
	}
	return &Error{Code: m.Status, Text: m.Text}
}

// Equal compares two messages field by field; nil and empty slices are equal.
func (m *Message) Equal(n *Message) bool {
	return m.Op == n.Op &&
		m.Flags == n.Flags &&
		m.Client == n.Client &&
		m.Seq == n.Seq &&
		m.Low == n.Low &&
		m.Source == n.Source &&
		m.Target == n.Target &&
		m.Final == n.Final &&
		m.Address == n.Address &&
		m.Size == n.Size &&
		m.Value == n.Value &&
		m.Company == n.Company &&
		m.Epoch == n.Epoch &&
		m.Term == n.Term &&
		m.Index == n.Index &&
		m.Txn == n.Txn &&
		m.Status == n.Status &&
		m.Text == n.Text &&
		m.Token == n.Token &&
		m.Length == n.Length &&
		m.Attempt == n.Attempt &&
		m.Caller == n.Caller &&
		bytes.Equal(m.Data, n.Data) &&
		slices.Equal(m.NameChecks, n.NameChecks) &&
		slices.EqualFunc(m.Blocks, n.Blocks, sameBlock) &&
		slices.Equal(m.Path, n.Path)
}

// sameBlock compares the fields of two blocks that a Message encodes.
func sameBlock(a, b Block) bool {
	return a.Address == b.Address && a.Size == b.Size && a.Company == b.Company && a.Behind == b.Behind
}

// String returns a one-line form for logs: the operation, source -> target, the final target and the main arguments.
func (m *Message) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s -> %s", m.Op, m.Source, m.Target)
	if m.Final != NoNode && m.Final != m.Target {
		fmt.Fprintf(&b, " (final %s)", m.Final)
	}

	if m.Company != 0 {
		fmt.Fprintf(&b, " company %s", m.Company)
	}
	if m.Address != 0 {
		fmt.Fprintf(&b, " %s", m.Address)
	}
	if m.Size != 0 {
		fmt.Fprintf(&b, " size %d", m.Size)
	}
	if len(m.Data) != 0 {
		fmt.Fprintf(&b, " data %d B", len(m.Data))
	}
	if !m.Txn.IsZero() {
		fmt.Fprintf(&b, " txn %s", m.Txn)
	}
	if m.Index != 0 {
		fmt.Fprintf(&b, " index %s", IndexText(m.Index))
	}
	if m.Token != 0 {
		fmt.Fprintf(&b, " token %d", m.Token)
	}

	if m.Op == OK && m.Status != Done {
		fmt.Fprintf(&b, " %s", m.Status)
	}
	for i, n := range m.Path {
		if i == 0 {
			b.WriteString(" via ")
		} else {
			b.WriteByte(',')
		}
		b.WriteString(n.String())
	}
	return b.String()
}

// ClientExpiry is how long a client must be inactive, by the company's clock, before the company drops its deduplication state.
const ClientExpiry = 15 * time.Minute
