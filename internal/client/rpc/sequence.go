package rpc

import (
	"encoding/binary"
	"slices"
	"sync"

	"dmalloc/message"
)

// This file numbers the requests of one client, so that companies can deduplicate them: section 4 of package message.

// sequenceNumbers issues a client's sequence numbers, and tracks the lowest unfinished one. Companies may forget the replies below it.
type sequenceNumbers struct {
	Keyed     bool // Begin always reports 1 as the lowest, so that all replies are kept: another process may retry the requests
	mu        sync.Mutex
	next      uint64              // the number that Begin issues next
	low       uint64              // the lowest pending number, or next if there is none
	pending   map[uint64]struct{} // the numbers that were issued and are not finished
	kept      uint64              // the pending number of a request that has ended but may be retried; 0 if none
	positions uint64              // calls of Position since the last number was issued
}

// retainFor is the number of further requests after which a kept number is released. It cannot be kept forever, because a
// company refuses requests that are too far ahead of the oldest unfinished one.
const retainFor = 512

// Reset prepares s for its first request.
func (s *sequenceNumbers) Reset() {
	s.next = 1
	s.low = 1
	s.pending = map[uint64]struct{}{}
}

// Begin returns the number of a new request, and the lowest one that is not finished.
func (s *sequenceNumbers) Begin() (seq, low uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seq = s.next
	s.next++
	s.positions = 0
	s.pending[seq] = struct{}{}
	if s.kept != 0 && seq-s.kept > retainFor {
		s.finish(s.kept)
	}
	if s.Keyed {
		return seq, 1
	}
	return seq, s.low
}

// Low returns the lowest number that is not finished.
func (s *sequenceNumbers) Low() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.low
}

// Issued returns how many numbers have been issued.
func (s *sequenceNumbers) Issued() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next - 1
}

// Position returns a pair that no other call gets, from which the caller can derive a unique ID that is the same in each
// repetition of a keyed request. issued is how many numbers have been issued, and nth counts the calls since the last one.
// Because nth restarts with each number, a call that failed before it sent anything does not shift the positions of later
// requests.
func (s *sequenceNumbers) Position() (issued, nth uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.positions++
	return s.next - 1, s.positions
}

// End finishes a request.
func (s *sequenceNumbers) End(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finish(seq)
}

// Keep leaves the number of a failed request pending, so that it can be retried. It releases the number that was kept before.
func (s *sequenceNumbers) Keep(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.kept != 0 && s.kept != seq {
		s.finish(s.kept)
	}
	s.kept = seq
}

// Keeps reports whether seq is the kept number, so that its request can still be retried.
func (s *sequenceNumbers) Keeps(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kept == seq
}

// finish is End with the mutex held.
func (s *sequenceNumbers) finish(seq uint64) {
	if s.kept == seq {
		s.kept = 0
	}
	delete(s.pending, seq)
	for s.low < s.next {
		if _, ok := s.pending[s.low]; ok {
			break
		}
		s.low++
	}
}

// Reuse takes back the number of a keyed request that no company has seen, if it is the newest one. A repetition under the same
// key does not send that request, so without this the two would number their later requests differently.
func (s *sequenceNumbers) Reuse(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Keyed && seq == s.next-1 {
		s.next--
	}
}

// AssignSeq gives a logged message the client ID and sequence number by which the company deduplicates it.
func (cl *Client) AssignSeq(m *message.Message) {
	m.Client = cl.id
	m.Attempt = message.Attempt{}
	m.Seq, m.Low = cl.seqs.Begin() // Low is the client's oldest unfinished number; companies may forget the replies below it
}

// EndSeq releases a number from AssignSeq or BeginTxn.
func (cl *Client) EndSeq(seq uint64) { cl.seqs.End(seq) }

// BeginTxn returns a new transaction ID. Its number is unfinished until EndSeq. Each message of the transaction gets its own.
func (cl *Client) BeginTxn() message.Txn {
	seq, _ := cl.seqs.Begin()
	return message.Txn{Client: cl.id, Seq: seq}
}

// NewTxn returns a new transaction ID, whose number is finished at once.
func (cl *Client) NewTxn() message.Txn {
	txn := cl.BeginTxn()
	cl.EndSeq(txn.Seq)
	return txn
}

// RequestsIssued counts the sequence numbers that the client has used.
func (cl *Client) RequestsIssued() uint64 { return cl.seqs.Issued() }

// UniqueSeed returns the client ID and the client's position in its sequence of requests. The result differs in each call, but a
// repetition of a keyed request gets the same results again.
func (cl *Client) UniqueSeed() []byte {
	issued, nth := cl.seqs.Position()
	seed := slices.Clone(cl.id[:])
	seed = binary.LittleEndian.AppendUint64(seed, issued)
	return binary.LittleEndian.AppendUint64(seed, nth)
}
