package idempotency

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"sync"
	"sync/atomic"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// Caller is an [rpc.Caller] that may work under an idempotency key. The Callers that its methods return must have the same
// dynamic type as the receiver, because the generic functions of this package assert that type.
type Caller interface {
	rpc.Caller
	// Key returns the request's key, or nil if it has none.
	Key() *Key
	// DoNumbered sends m to the directory as Do does, but keeps the client ID and request number that are already set in m.
	DoNumbered(ctx context.Context, m *message.Message) (*message.Message, error)
	// WithoutKey returns the long-lived Caller that this one was derived from, or this one.
	WithoutKey() Caller
	// WithKey derives a Caller whose key and client ID are id.
	WithKey(id message.ClientID) Caller
	// WithCommitPoint derives a Caller without a key and with a random client ID, whose Commit uses p.
	WithCommitPoint(p *CommitPoint) Caller
}

// Key is the state that all Callers of one keyed request share.
type Key struct {
	ID     message.ClientID
	Tables sync.Map // pinned table definitions by name, each a *message.Directory with at most that table

	stage atomic.Uint64 // number of Subkey calls so far; stepID hashes it, so each change under one key pins its own lookups
}

// stepID derives the client ID for one step of the request.
func (k *Key) stepID(label string) message.ClientID {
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

// Unkeyed returns the Caller for steps that must run again in each attempt.
func Unkeyed[C Caller](c C) C { return c.WithoutKey().(C) }

// Refuse fails if c has a key. It is for a change that the cluster cannot deduplicate, and whose caller would rely on that.
func Refuse(c Caller, change string) error {
	if c.Key() == nil {
		return nil
	}
	return message.Errorf(message.InvalidArgument,
		"%s does not support idempotency keys, so a retry would be applied again; nothing was changed; send the request without the key", change)
}

// Subkey starts the next sequential step of a keyed request. It returns a Caller with a client ID that is derived from the key and
// label, so the step's request numbers do not depend on how many messages other steps sent. If c has no key, Subkey returns c.
func Subkey[C Caller](c C, label string) C {
	k := c.Key()
	if k == nil {
		return c
	}
	k.stage.Add(1)
	k.Tables.Clear() // the next step pins its own table definitions
	return c.WithKey(k.stepID(label)).(C)
}

// Branch is like Subkey, for one of several steps that run concurrently. The derived client ID does not depend on the order of the
// Branch calls, so label and numbers together must be unique to the step. The step inherits the table definitions that the
// request has pinned so far.
func Branch[C Caller](c C, label string, numbers ...int) C {
	k := c.Key()
	if k == nil {
		return c
	}

	for _, n := range numbers {
		label += " " + strconv.Itoa(n)
	}
	branch := c.WithKey(k.stepID(label)).(C)
	for name, pinned := range k.Tables.Range {
		branch.Key().Tables.Store(name, pinned)
	}
	return branch
}

// IsFinal reports whether err is nil or a final refusal. After other errors the same request may still succeed.
func IsFinal(err error) bool {
	switch message.CodeOf(err) {
	case message.Timeout, message.Unavailable, message.Canceled, message.Busy,
		message.Stale, message.Retry, message.NotLeader, message.Leased, message.Fenced,
		message.Internal, message.Corrupt, message.PagerUnavailable:
		return false
	}
	return true
}

// IsCertain reports whether the outcome of a request is known. It differs from IsFinal only for TooOld, which ends the request
// but does not say whether it was applied.
func IsCertain(err error) bool { return IsFinal(err) && message.CodeOf(err) != message.TooOld }
