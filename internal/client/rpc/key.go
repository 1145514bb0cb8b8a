package rpc

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/sys/syncmap"
	"dmalloc/message"
)

// This file derives Clients with other client IDs from a long-lived one, above all for requests with an idempotency key.
//
// Each step of such a request has a client ID of its own, derived from the key and a label. Clusters store these IDs, so the
// derivation, the labels and the order of the calls of Subkey must not change.

// Key is the state that all Clients of one keyed request share.
type Key struct {
	ID     message.ClientID
	Tables syncmap.Map // pinned table definitions by name, each a *message.Directory with at most that table

	stage atomic.Uint64 // number of Subkey calls so far; StepID hashes it, so each change under one key pins its own lookups
}

// StepID derives the client ID for one step of the request.
func (k *Key) StepID(label string) message.ClientID {
	input := binary.LittleEndian.AppendUint64(k.ID[:], k.stage.Load())
	input = append(input, label...)
	sum := sha256.Sum256(input)
	return message.ClientID(sum[:len(k.ID)])
}

// NewID returns a random client ID.
func NewID() (id message.ClientID) {
	_, _ = rand.Read(id[:]) // it never fails
	return id
}

// ID returns the client ID.
func (cl *Client) ID() message.ClientID { return cl.id }

// Key returns the request's idempotency key, or nil if it has none.
func (cl *Client) Key() *Key { return cl.key }

// Repeatable reports whether another process may send the same requests under the same client ID and sequence numbers. Companies
// then keep all their replies.
func (cl *Client) Repeatable() bool { return cl.seqs.Keyed }

// Repetition returns what all messages of the client state about their key and age.
func (cl *Client) Repetition() Repetition { return cl.repetition }

// derive returns a Client with another client ID that shares the connections and caches of cl.
func (cl *Client) derive(id message.ClientID) *Client {
	cl.mu.Lock()
	defer cl.mu.Unlock()

	k := &Client{shared: cl.shared, id: id, parent: cl.Unkeyed(), notice: cl.notice, repetition: cl.repetition}
	k.dir.Store(cl.Directory())
	k.SetTrace(cl.Tracer())
	k.seqs.Reset()
	return k
}

// WithKey derives a Client whose idempotency key and client ID are id.
func (cl *Client) WithKey(id message.ClientID) *Client { return cl.WithAttempt(id, Attempt{}) }

// Attempt describes one attempt at a request with an idempotency key.
type Attempt struct {
	// Timed declares that every attempt at the request sets Age. The cluster then never applies it twice, however late a retry
	// comes and however busy the cluster is: a retry whose result may have been evicted fails with TooOld.
	Timed bool
	// Age is the time since the first attempt began, and 0 in the first attempt.
	Age time.Duration
	// Caller identifies the user for whom a server sends the request. The cluster forgets the busiest caller's keys first.
	// By default, each client is one caller.
	Caller string
}

// WithAttempt is WithKey for a caller that knows when it first sent the request, or that serves several users.
func (cl *Client) WithAttempt(id message.ClientID, a Attempt) *Client {
	k := cl.derive(id)
	k.seqs.Keyed = true
	k.ownKey.ID = id
	k.key = &k.ownKey
	// If cl has a key already, k serves one step of cl's request, and states the same.
	if !k.repetition.Keyed() {
		user := cmp.Or(a.Caller, string(cl.id[:]))
		k.repetition = NewRepetition(id, user, a.Timed, a.Age)
	}
	return k
}

// WithNumbering derives a Client for one attempt at a transaction. It has the key of cl, if any, and passes its logged messages to
// send, which must number them.
func (cl *Client) WithNumbering(id message.ClientID, r Repetition, send SendFunc) *Client {
	k := cl.Unkeyed().derive(id)
	k.seqs.Keyed = true
	k.key = cl.key
	k.repetition = r
	k.numbering = send
	return k
}

// Subkey starts the next sequential step of a keyed request. It returns a Client with a client ID that is derived from the key and
// label, so the step's request numbers do not depend on how many messages other steps sent. If cl has no key, Subkey returns cl.
func (cl *Client) Subkey(label string) *Client {
	k := cl.key
	if k == nil {
		return cl
	}
	k.stage.Add(1)
	k.Tables.Clear() // the next step pins its own table definitions
	return cl.WithKey(k.StepID(label))
}

// Branch is like Subkey, for one of several steps that run concurrently. The derived client ID does not depend on the order of the
// Branch calls, so label and numbers together must be unique to the step. The step inherits the table definitions that the
// request has pinned so far.
func (cl *Client) Branch(label string, numbers ...int) *Client {
	k := cl.key
	if k == nil {
		return cl
	}

	for _, n := range numbers {
		label += " " + strconv.Itoa(n)
	}
	branch := cl.WithKey(k.StepID(label))
	for name, pinned := range k.Tables.Range {
		branch.key.Tables.Store(name, pinned)
	}
	return branch
}

// Unkeyed returns the long-lived Client that cl is derived from, or cl itself. It has no idempotency key, so each repetition of a
// request really executes the steps that go through it, instead of getting stored replies.
func (cl *Client) Unkeyed() *Client {
	if cl.parent != nil {
		return cl.parent
	}
	return cl
}

// sender returns the Client under whose client ID a logged operation is sent: cl itself, or the unkeyed Client.
//
// A repetition of a keyed request finds the stored replies by their sequence numbers, so it must number its messages exactly as
// the first call did. But one call may have to commit or abort a transaction, its own or one that blocks it, and another may
// not. Such operations therefore go through the unkeyed Client. They are safe to repeat, because their transaction ID identifies
// them. These operations stay under the key:
//
//   - those that are not safe to apply twice (evicted.AtMostOnce), and changes of the directory;
//   - FINISH, which only ever follows the request's own change.
func (cl *Client) sender(op message.Op) *Client {
	if cl.key == nil || evicted.AtMostOnce(op) || op == message.FINISH || op.Spec().Target == message.ToDirectory {
		return cl
	}
	return cl.Unkeyed()
}
