package rpc

import (
	"sync/atomic"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Connections is the Carrier of a program: it delivers a Client's messages over a transport. Normally it connects to each node
// directly. If the cluster has a topology (a list of the only links that its nodes may use), the client connects to only one
// node, the entry node. Its requests then take the same routes as that node's own.
//
// The entry node is at first home. The client moves to the next node in ring order when the entry node leaves a probe unanswered
// (checkEntryNode), or when a request fails and that node has been silent since it was sent (entrySink). Without a topology,
// entryMoves and probedAt are unused.
type Connections struct {
	*transport.Transport
	home       message.NodeID
	roundTrip  time.Duration // to the farthest node, as Dial estimated it
	entryMoves atomic.Int64  // how often the client has moved to the next entry node, starting from home
	probedAt   atomic.Int64  // when the entry node was last probed, in Unix nanoseconds; 0 if it was not
	dir        atomic.Pointer[message.Directory]

	onLost func()
}

// NewConnections returns the Carrier for a transport. roundTrip is the time to the farthest node and back. onLost is called
// when no node answers at its known address, and must not block.
func NewConnections(t *transport.Transport, home message.NodeID, roundTrip time.Duration, onLost func()) *Connections {
	return &Connections{Transport: t, home: home, roundTrip: roundTrip, onLost: onLost}
}

func (w *Connections) lost() { w.onLost() }

// slack returns how long the network may delay a node's reply. For NoNode, it returns the longest delay for any node.
func (w *Connections) slack(n message.NodeID) time.Duration {
	if w.Connected(n) {
		return w.roundTrip * 3 / 2
	}
	// A new connection needs six round trips: for TCP, for TLS or a token, for the hello, for a relay's check, for the request,
	// and one to spare.
	return 6 * w.roundTrip
}

// SetDirectory takes the nodes' addresses from a directory. With a topology it takes only that of the entry node.
func (w *Connections) SetDirectory(d *message.Directory) {
	w.dir.Store(d)
	w.updatePeers()
}

// updatePeers gives the transport the addresses that it may connect to: those of all nodes or, with a topology, the entry node's.
func (w *Connections) updatePeers() {
	d := w.dir.Load()
	if len(d.Settings.Topology) == 0 {
		w.Transport.SetDirectory(d)
		return
	}
	n := w.entryNode(d, w.entryMoves.Load())
	w.SetPeers(map[message.NodeID]transport.Peer{n.ID: {Address: n.Address}})
}

// entryNode returns the entry node after the given number of moves.
func (w *Connections) entryNode(d *message.Directory, moves int64) message.Node {
	around := d.From(w.home) // all nodes in ring order, starting at home
	return around[int(moves)%len(around)]
}

// Ask sends a request. With a topology, it moves to the next entry node when the current one fails.
func (w *Connections) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64) {
	d := w.dir.Load()
	if len(d.Settings.Topology) > 0 {
		w.checkEntryNode(d)
		moves := w.entryMoves.Load()
		s = &entrySink{Sink: s, w: w, moves: moves, entry: w.entryNode(d, moves).ID, begin: time.Now()}
	}
	return w.Transport.Ask(to, m, s, tag)
}

// hasGivenUp reports whether a request is on a connection whose relay has failed, so that a copy of it would take another route.
func (w *Connections) hasGivenUp(to message.NodeID, id uint64) bool {
	if d := w.dir.Load(); len(d.Settings.Topology) > 0 {
		w.checkEntryNode(d) // a move closes the connection, which ends the request
	}
	return w.Retired(id) && !w.Moving(to)
}

const (
	entryProbeAfter   = 300 * time.Millisecond // of silence, before the entry node is probed
	entryProbeTimeout = 400 * time.Millisecond // for the reply to that probe
)

// checkEntryNode probes a silent entry node, and moves to the next if the probe times out. Errors alone are not enough: the
// connection to a frozen node stays open, so no request would ever fail.
func (w *Connections) checkEntryNode(d *message.Directory) {
	moves := w.entryMoves.Load()
	now := time.Now()
	entry := w.entryNode(d, moves).ID
	heard := w.Heard(entry)
	probedAt := w.probedAt.Load()
	if now.Sub(heard) < entryProbeAfter || w.Moving(entry) {
		return
	}

	awaitingProbe := probedAt != 0 && heard.UnixNano() <= probedAt // a probe was sent, and the node has been silent since
	if !awaitingProbe {
		if w.probedAt.CompareAndSwap(probedAt, now.UnixNano()) { // one of the concurrent callers sends the probe
			ignoreReply := transport.Funcs(nil, func(*message.Message, error) {}) // any reply updates w.Heard
			w.Transport.Ask(entry, message.New(message.TEST), ignoreReply, 0)
		}
		return
	}

	timedOut := now.UnixNano()-probedAt > int64(entryProbeTimeout+w.slack(entry))
	if timedOut && w.entryMoves.CompareAndSwap(moves, moves+1) {
		w.probedAt.Store(0)
		w.updatePeers()
	}
}

// entrySink wraps the Sink of a request through an entry node. If the request fails and that node is silent, it moves to the next.
type entrySink struct {
	transport.Sink
	w     *Connections
	moves int64 // w.entryMoves when the request was sent
	entry message.NodeID
	begin time.Time
}

func (e *entrySink) Urgent() bool { return transport.IsUrgent(e.Sink) }

func (e *entrySink) Done(tag uint64, a *message.Message, err error) {
	w := e.w
	entryFailed := err != nil && !w.Heard(e.entry).After(e.begin)
	// Of the requests that fail at the same entry node, only the first moves on.
	if entryFailed && w.entryMoves.CompareAndSwap(e.moves, e.moves+1) {
		w.updatePeers()
	}
	e.Sink.Done(tag, a, err)
}
