package transport

import "time"

const (
	// queueDelay is for how long a connection's bytes may wait in the queues of the network. It is the delay that a transfer adds
	// for everything else on the link, and a handshake of three round trips must still end within Limits.Dial.
	queueDelay = int64(500 * time.Millisecond)
	// minWindow is what may be in flight before the rate is known. TCP starts with about as much.
	minWindow = 16 << 10
	// stepsPerWindow is how many pings a full window has in flight.
	stepsPerWindow = 4
	// maxGrowth is the most that the window grows for each byte that arrives. A shaper lets a first burst pass at any speed.
	maxGrowth = 4
	// rateLifetime is how long a measured rate holds without a pong.
	rateLifetime = 2 * queueDelay
)

// window limits the bytes that a connection has in flight to what it delivers in queueDelay, beyond the link's own round trip
// (TRANSPORT21). Each connection measures its own share of the link, so all of them together also queue only that much.
//
// It counts what the peer's program has read, and not what its kernel has acknowledged, because a proxy has a queue too. It reads
// no clock: its methods take timestamps.
type window struct {
	limit     int64      // bytes
	sent      int64      // bytes since the connection began
	pinged    int64      // sent, at the last ping
	delivered checkpoint // what is known to have arrived, and since when that is known
	pings     []ping     // the unanswered ones, oldest first
	baseDelay int64      // the round trip without this connection's own queue, but at most queueDelay
}

// checkpoint is a position in the byte stream, and a timestamp.
type checkpoint struct{ bytes, at int64 }

// ping is what a window remembers of a ping until its pong.
type ping struct {
	sent      checkpoint
	delivered checkpoint // window.delivered at that time
}

// step returns how many bytes may be sent at once. It is 0 while the window is full.
func (w *window) step(now int64) int {
	if len(w.pings) == 0 && now-w.delivered.at > rateLifetime {
		// Too little was sent to need a ping, so it has probably arrived. The link may have changed meanwhile.
		w.limit = min(w.limit, w.limitFor(w.sent-w.delivered.bytes, now-w.delivered.at))
		w.pinged = w.sent
		w.delivered = checkpoint{w.sent, now}
	}

	if w.sent-w.delivered.bytes >= w.limit {
		return 0
	}
	return int(min(w.limit/stepsPerWindow, maxWriteSize+minZeroCopy))
}

// send records that bytes were sent, and reports whether a ping must follow them.
func (w *window) send(bytes int, now int64) (needsPing bool) {
	w.sent += int64(bytes)
	if w.sent-w.pinged < w.limit/stepsPerWindow {
		return false
	}
	w.ping(now)
	return true
}

// ping records that a ping was sent.
func (w *window) ping(now int64) {
	w.pinged = w.sent
	w.pings = append(w.pings, ping{sent: checkpoint{w.sent, now}, delivered: w.delivered})
}

// pong records the answer to the oldest ping, of which there must be one.
func (w *window) pong(now int64) {
	p := w.pings[0]
	w.pings = w.pings[1:]

	// With so little in flight, a delay is due to distance or to other traffic, and sending less would not shorten it.
	if p.sent.bytes-p.delivered.bytes <= minWindow {
		w.baseDelay = min(now-p.sent.at, queueDelay)
	}

	grown := w.limit + maxGrowth*(p.sent.bytes-w.delivered.bytes)
	w.limit = min(grown, w.limitFor(p.sent.bytes-p.delivered.bytes, now-p.delivered.at))
	w.delivered = checkpoint{p.sent.bytes, now}

	// The window may have shrunk below the bytes that no ping covers yet. It must not wait for a pong that cannot come.
	w.limit = max(w.limit, 2*(w.sent-w.pinged))
}

// limitFor returns the limit for a connection that has delivered some bytes in the given time.
func (w *window) limitFor(bytes, elapsed int64) int64 {
	const maxLimit = 1 << 30
	rate := float64(bytes) / float64(max(elapsed, 1))
	return int64(min(max(rate*float64(queueDelay+w.baseDelay), minWindow), maxLimit))
}
