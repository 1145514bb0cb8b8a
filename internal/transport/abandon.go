package transport

import (
	"encoding/binary"

	"dmalloc/message"
)

// A paced queue drops the frames that nobody awaits any more (TRANSPORT22). A client knows which of its requests those are. It tells
// the node about the replies in its pongs, which cost nothing extra, and are frequent exactly when the link is slow.
//
// Only a queue that has been backed up for longer than queueDelay drops anything. Otherwise the frames are about to leave, and some
// are still useful: a write to a register reaches its last replica after the caller has returned.

const (
	idSize        = 8
	maxIDsPerPong = 512
	// maxAbandoned is how many replies of 4 KiB fill a queue. Those beyond it are delivered, and the client discards them.
	maxAbandoned = 8192
)

// idSet holds the IDs of abandoned requests. At a client, they are those of which the node has not been told. At a node, they are
// those whose replies it has not dropped yet. The zero value is empty.
type idSet map[uint64]struct{}

func (s *idSet) add(id uint64) {
	// Some IDs are never removed, because their replies were lost or had left already. Start over, so that they do not pile up.
	if *s == nil || len(*s) == maxAbandoned {
		*s = idSet{}
	}
	(*s)[id] = struct{}{}
}

// takeSome removes as many IDs as a pong can have, and returns their encoding.
func (s idSet) takeSome() (b []byte) {
	for id := range s {
		if len(b) == maxIDsPerPong*idSize {
			break
		}
		b = binary.LittleEndian.AppendUint64(b, id)
		delete(s, id)
	}
	return b
}

// addEncoded adds the IDs in a result of takeSome.
func (s *idSet) addEncoded(b []byte) {
	for ; len(b) >= idSize; b = b[idSize:] {
		s.add(binary.LittleEndian.Uint64(b))
	}
}

// abandon records that a client no longer awaits the reply to a request that it has put into q.
func (q *queue) abandon(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pacer != nil {
		q.pacer.abandoned.add(id)
	}
}

// discardReply records that the reply to an abandoned request has arrived, so that the node need not be told.
func (q *queue) discardReply(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pacer != nil {
		delete(q.pacer.abandoned, id)
	}
}

// dropAbandoned removes the waiting frames that nobody awaits, including the rest of one whose first parts have left. q.mu must be
// held.
func (q *queue) dropAbandoned() {
	p := q.pacer
	if len(q.segments) > 0 && q.segments[0].continues && p.drops(p.divided) {
		n, size := q.segments.firstRun()
		q.segments.move(n, nil)
		q.count(-size)
		q.count(q.ahead.addFrame(p.frame(kindPart, 0), 0)) // an empty last part
	}

	q.count(-q.segments.drop(p.drops))
	if len(q.segments) == 0 {
		p.waitingSince = 0
	}
}

// drops reports whether nobody awaits a frame, which the caller must then drop.
func (p *pacer) drops(h header) bool {
	var unwanted bool
	if p.t.cfg.Self == message.NoNode {
		unwanted = h.kind == kindRequest && h.id != 0 && p.t.pending.find(h.id).queue == nil
	} else if h.kind == kindReply {
		_, unwanted = p.abandoned[h.id]
	}

	if unwanted {
		delete(p.abandoned, h.id)
		p.t.count(framesAbandoned)
	}
	return unwanted
}
