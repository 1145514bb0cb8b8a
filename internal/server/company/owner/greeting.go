package owner

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"sync"

	"dmalloc/internal/core/cluster/rollback"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A node puts a greeting in front of each Raft batch to a peer, until that peer has accepted its start. The greeting has the node's
// history of starts, which the peer compares with the one that it remembers (package rollback):
//
//	OWNER26  Raft gets no message from a node whose files lack a start that this node has seen. That node is told so, and exits.
//
// A greeting in front of an empty batch answers another greeting, or carries a roll call (rollcall.go). Once the nodes have
// accepted each other, and their replicas have caught up, they send no more greetings.
//
// On the wire, a greeting is an additional field of Dragonboat's batch. The previous release skips it, and so never answers.

// greetingKey begins a length-delimited field with a number that pb.MessageBatch does not use.
const greetingKey = 15<<3 | 2

// greeting is encoded as JSON.
type greeting struct {
	Starts  rollback.History `json:"starts,omitempty"` // the sender's, unless the receiver has accepted its start
	Seen    rollback.Start   `json:"seen,omitzero"`    // the latest start of the receiver that the sender has accepted
	Refused rollback.Start   `json:"refused,omitzero"` // a start of the receiver that is from an old copy of its files
	Call    bool             `json:"call,omitzero"`    // the sender asks for Answers
	Reply   bool             `json:"reply,omitzero"`   // it answers a greeting, and gets no answer itself unless it is refused
	Answers []replicaAnswer  `json:"answers,omitempty"`
}

// greeter is a Host's state of the exchange of greetings.
type greeter struct {
	wake chan struct{} // capacity 1; wakes answerLoop

	mu       sync.Mutex                  // guards the fields below
	accepted map[nodeAddr]bool           // the peers that have accepted this start
	owed     map[nodeAddr]rollback.Start // the peers that wait for an answer, with their greeting.Refused
}

func newGreeter() *greeter {
	return &greeter{
		wake:     make(chan struct{}, 1),
		accepted: map[nodeAddr]bool{},
		owed:     map[nodeAddr]rollback.Start{},
	}
}

func (g *greeter) isAccepted(by nodeAddr) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.accepted[by]
}

func (g *greeter) setAccepted(by nodeAddr, accepted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.accepted[by] = accepted
}

// owe makes answerLoop answer a peer.
func (g *greeter) owe(to nodeAddr, refused rollback.Start) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.owed[to] = refused
	wait.Signal(g.wake)
}

func (g *greeter) takeOwed() map[nodeAddr]rollback.Start {
	g.mu.Lock()
	defer g.mu.Unlock()
	owed := g.owed
	g.owed = map[nodeAddr]rollback.Start{}
	return owed
}

// sendBatch sends an encoded batch of Raft messages.
func (h *Host) sendBatch(to nodeAddr, parts ...[]byte) error {
	if h.greeter.isAccepted(to) {
		return h.cfg.Carrier.SendRaft(to.node, to.incarnation, parts...)
	}
	return h.sendGreeted(to, greeting{}, parts...)
}

// sendGreeted completes a greeting, and sends it in front of an encoded batch.
func (h *Host) sendGreeted(to nodeAddr, g greeting, parts ...[]byte) error {
	g.Seen = h.cfg.Starts.Seen(to.node, to.incarnation)
	if !h.greeter.isAccepted(to) {
		g.Starts = h.cfg.Starts.Own()
	}
	text, err := json.Marshal(g)
	if err != nil {
		return err
	}

	head := binary.AppendUvarint([]byte{greetingKey}, uint64(len(text)))
	h.traffic.other.Add(uint64(len(head) + len(text)))
	return h.cfg.Carrier.SendRaft(to.node, to.incarnation, append([][]byte{head, text}, parts...)...)
}

// greet sends a greeting without any Raft message. Like one of those, it may be lost.
func (h *Host) greet(to nodeAddr, g greeting) {
	t := h.scheduler.transport.Load()
	if t == nil || h.disk.failure() != nil || h.exiting.Load() {
		return
	}
	empty := t.newBatch(nil)
	empty.SourceAddress = t.cfg.RaftAddress
	if payload, err := empty.Marshal(); err == nil {
		_ = h.sendGreeted(to, g, payload)
	}
}

// decodeGreeting returns the greeting in front of a batch, or nil if there is none.
func decodeGreeting(payload []byte) (*greeting, error) {
	field, greeted := bytes.CutPrefix(payload, []byte{greetingKey})
	if !greeted {
		return nil, nil
	}
	size, n := binary.Uvarint(field)
	if n <= 0 || size > uint64(len(field)-n) {
		return nil, errors.New("the greeting is truncated")
	}

	g := new(greeting)
	if err := json.Unmarshal(field[n:][:size], g); err != nil {
		return nil, err
	}
	if len(g.Starts) > rollback.HistoryLength {
		return nil, errors.New("the greeting lists too many starts")
	}
	return g, nil
}

// receiveGreeting handles a peer's greeting, and reports whether Raft may get the batch that follows it (OWNER26).
func (h *Host) receiveGreeting(from nodeAddr, g *greeting) bool {
	current := h.cfg.Starts.Own().Last()
	if g.Refused.Boot != 0 && g.Refused.Is(current) {
		h.exitForGood(outdatedError(h.cfg.Node, from.node, g.Seen))
		return false
	}
	h.greeter.setAccepted(from, g.Seen.Is(current))

	presents := len(g.Starts) > 0
	if presents && h.cfg.Starts.Judge(from.node, from.incarnation, g.Starts) {
		h.greeter.owe(from, g.Starts.Last())
		return false
	}
	if (presents || g.Call) && !g.Reply {
		h.greeter.owe(from, rollback.Start{})
	}
	h.rollCalls.record(g.Answers)
	return true
}

// answerLoop answers greetings until the Host is closed. The goroutines that receive them cannot, because an answer reads the logs.
func (h *Host) answerLoop() {
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-h.greeter.wake:
		}
		owed := h.greeter.takeOwed()
		answers := h.ownAnswers(h.memberships())
		for to, refused := range owed {
			h.greet(to, greeting{Reply: true, Refused: refused, Answers: answers})
		}
	}
}

// saveStartsLoop saves the starts that peers present, until the Host is closed. A failure only makes this node a poorer witness.
func (h *Host) saveStartsLoop() {
	h.cfg.Starts.Run(h.ctx, func(err error) { h.cfg.Log.Warn("failed to record the starts of other nodes", "error", err) })
}

func outdatedError(node, witness message.NodeID, seen rollback.Start) error {
	return message.Errorf(message.Corrupt,
		"the data directory is an older copy of the files of node %s: node %s has seen its start number %d, which this copy lacks, "+
			"so it may also lack acknowledged writes; use the node's newest data directory, or run `revive %[1]s --wipe`",
		node, witness, seen.Boot)
}
