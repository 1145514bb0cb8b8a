package transport

import (
	"sync/atomic"

	"dmalloc/message"
)

// counter identifies one of the values that Stats returns.
type counter int

const (
	framesIn counter = iota
	framesOut
	bytesIn
	bytesOut
	relayed
	framesLost        // dropped by an injected fault
	framesDropped     // Raft batches, one-way messages and relayed frames whose link was down or full
	requestsRefused   // refused with Busy because a send queue, or the budget for large requests, was full
	repliesDropped    // the request was no longer pending, or the connection had closed
	framesAbandoned   // requests and replies that were dropped from a queue, because nobody awaited them
	unroutable        // no path, too many hops, or a loop
	otherIncarnation  // Raft frames for or from another incarnation
	malformedFrames   // invalid frames, which close the connection, and undecodable payloads
	hellosRefused     // includes handshakes that timed out
	handshakesEvicted // closed to make space for newer ones
	slowClosed        // connections closed because the peer did not read, or did not finish a large request
	idleClosed        // idle connections of clients, closed to make space for new ones
	acceptErrors      // the accept loop continued after each
	dials             // attempts
	dialsFailed
	connectionsOpened // accepted or dialed, counted after the handshake
	connectionsClosed
	tlsHandshakesFailed // on accepted connections

	numCounters
)

var counterNames = [numCounters]string{
	framesIn:            "frames_in",
	framesOut:           "frames_out",
	bytesIn:             "bytes_in",
	bytesOut:            "bytes_out",
	relayed:             "frames_relayed",
	framesLost:          "frames_lost_by_fault",
	framesDropped:       "raft_frames_dropped",
	requestsRefused:     "requests_refused_busy",
	repliesDropped:      "answers_dropped",
	framesAbandoned:     "frames_abandoned",
	unroutable:          "frames_unroutable",
	otherIncarnation:    "raft_frames_other_incarnation",
	malformedFrames:     "frames_malformed",
	hellosRefused:       "hellos_refused",
	handshakesEvicted:   "strangers_dropped",
	slowClosed:          "connections_slow_closed",
	idleClosed:          "connections_idle_closed",
	acceptErrors:        "accept_errors",
	dials:               "dials",
	dialsFailed:         "dials_failed",
	connectionsOpened:   "connections_opened",
	connectionsClosed:   "connections_closed",
	tlsHandshakesFailed: "tls_handshakes_failed",
}

type counterValues [numCounters]atomic.Uint64

func (t *Transport) count(c counter) { t.counters[c].Add(1) }

// add is count for an amount, such as a number of bytes.
func (t *Transport) add(c counter, n int) { t.counters[c].Add(uint64(n)) }

// Stats returns the transport's counters in a fixed order, followed by the number of open connections.
func (t *Transport) Stats() []message.Counter {
	out := make([]message.Counter, 0, numCounters+1)
	for c := range numCounters {
		out = append(out, message.Counter{Name: "transport_" + counterNames[c], Value: t.counters[c].Load()})
	}

	// connectionsClosed was read before this load of connectionsOpened, so the difference is never negative.
	open := t.counters[connectionsOpened].Load() - out[connectionsClosed].Value
	return append(out, message.Counter{Name: "transport_connections_open", Value: open})
}
