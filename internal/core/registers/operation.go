package registers

import (
	"math"
	"slices"

	"dmalloc/message"
)

// This file is the client side of the protocol. An operation has two phases, and each waits for replies from a quorum:
//
//  1. It asks the replicas for their tag (the version of their value). A read or a copy also asks for the value.
//  2. It sends a Put. A write stores its value under a higher tag than any that it has seen. A read or a copy stores the newest
//     value that it has seen, unless a quorum already has that value. This is called the write-back.
//
// The phases of each operation are therefore:
//
//	write   GetTag ──chooseTag──▶ Put
//	read    Get ─────writeBack──▶ Put, or done at once, or Get again if the replies lack the newest value (see Call.Values)
//	copy    like a read, but Get goes to the register's old replicas and Put to its new ones
//
// A copy moves a register's value during a membership change. The driver is the code that runs an Operation: it sends the
// requests, passes the replies to Step, and keeps the timers.
//
// The methods whose names begin with "wrong" are test hooks for planted bugs (variant.go), and have no effect in production.

// Call holds the parameters of an operation. WriteAll, Values and Inline are optional.
type Call struct {
	ID       OpID // client and sequence number; the operation increments Phase
	Register message.RegisterID
	Epoch    uint64 // of the configuration from which Groups was computed
	Groups   Groups // the register's replicas: one group, or the old and the new; retained, so the caller must not modify it

	// WriteAll makes the write quorum all replicas of each group (--acks all), so the operation waits while any of them is down.
	// A read with WriteAll returns a value only once all replicas have it.
	WriteAll bool

	// Values lists the replicas that a read first asks for the value; nil means all. The others send the value only if it has at
	// most Inline bytes.
	Values []message.Member
	Inline uint64
}

// Result is the outcome of an operation. Only Tag and Rounds are meaningful before the operation is done.
type Result struct {
	Tag    message.Tag // the tag read or written; zero if the register was never written
	Value  []byte      // the value read or written; nil for a copy that had nothing to store
	Rounds int         // number of phases started
	Err    error       // why the operation failed; a failed write has no effect, unless Chosen is true
}

// purpose is the type of an operation.
type purpose uint8

const (
	reading purpose = iota
	writing
	copying
)

// Operation is the state machine for one read, write or copy of one register. It does no I/O and has no timers: Start, Step,
// Resend and Restart return the requests to send. It is not safe for concurrent use.
type Operation struct {
	call    Call // begin advances its ID.Phase, and Restart replaces its Epoch and Groups
	purpose purpose
	writer  message.ClientID // a write's Tag.Writer
	op      uint64           // a write's Tag.Op

	kind       Kind        // the request of the current phase: GetTag, Get or Put; zero before Start
	replies    []Reply     // accepted in the current phase, one per replica (REGISTER5)
	replyBuf   [3]Reply    // initial storage for replies; few registers have more than three replicas
	needValues bool        // writeBack has repeated the Get, and every replica must now send the value, whatever its size
	tag        message.Tag // what the operation has read, or is going to store; set when the first phase ends
	value      []byte      // the value that belongs to tag; a write has it from the start
	chosen     bool        // tag is the write's final tag (REGISTER3); always false in a read or a copy
	pinned     bool        // the caller has chosen tag, so the write cannot choose another
	overtaken  bool        // a restore has overtaken an earlier tag of this write
	floor      uint64      // the greatest Reply.Floor so far
	rounds     int         // the number of phases started
	done       bool        // the operation has succeeded or failed
	err        error       // why it has failed

	planted   variants         // bugs that a test has injected (variant.go)
	suspected []message.Member // used only by the variant quorumOfAlive
}

// NewRead returns a read operation.
func NewRead(c Call) *Operation { return newOperation(c, reading) }

// NewWrite returns an operation that writes value under a tag that includes writer and op. That pair must be unique to this write
// (REGISTER3): a writer is one running process, and op counts its writes. To retry, call Resend or Restart on the same Operation.
// A new Operation would choose a new tag, and could restore the value after it had been overwritten.
func NewWrite(c Call, writer message.ClientID, op uint64, value []byte) *Operation {
	o := newOperation(c, writing)
	o.writer = writer
	o.op = op
	o.value = value
	return o
}

// NewWriteWithTag returns the second phase of a write whose tag is already chosen. The tag must be higher than that of a read
// that began after the write did (REGISTER2), and must be used only for this value (REGISTER3). Any number of processes may run
// the operation, at any time.
func NewWriteWithTag(c Call, tag message.Tag, value []byte) *Operation {
	o := NewWrite(c, tag.Writer, tag.Op, value)
	o.tag = tag
	o.chosen = true
	o.pinned = true
	return o
}

func newOperation(c Call, p purpose) *Operation {
	c.Groups = c.Groups.deduplicated()
	o := &Operation{call: c, purpose: p, planted: planted}
	o.replies = o.replyBuf[:0]
	return o
}

// Start starts the operation, and returns one request for each replica, even if it is in both groups. The driver may hold some
// requests back, and send them only if other replicas are slow or fail.
func (o *Operation) Start() []Request {
	alreadyStarted := o.kind != 0 || o.done
	if alreadyStarted {
		return o.Resend()
	}
	return o.beginFirst()
}

// Step processes a reply, and returns the requests to send next. It ignores replies that are late, duplicated, or meant for
// another operation or epoch. It also ignores rejections, which the driver must handle: by calling Restart if the reply has a
// Config, and otherwise by sending the configuration to the replica.
func (o *Operation) Step(r Reply) []Request {
	if !o.expects(r) {
		return nil
	}
	o.floor = max(o.floor, r.Floor)
	if o.chosen && o.tag.TS <= r.Floor {
		return o.yieldToRestore()
	}

	o.replies = append(o.replies, r)
	if o.missing(o.kind, anyReply) > 0 { // the phase needs more replies for a quorum
		return nil
	}
	return o.next()
}

// yieldToRestore handles a write whose tag is not above that of the restored values (REGISTER8). The restore may overwrite the
// value without having saved it, so the write starts again on the restored register.
func (o *Operation) yieldToRestore() []Request {
	if o.pinned {
		return o.fail(message.TooOld, "a snapshot was restored after the write of %s began; the outcome is unknown, "+
			"and the restore may have undone it; read the register, or write it again with a new idempotency key", o.call.Register)
	}
	o.chosen = false
	o.overtaken = true
	return o.begin(GetTag)
}

// Floor returns the greatest Reply.Floor so far. A caller that chooses the tag of a write must exceed it.
func (o *Operation) Floor() uint64 { return o.floor }

// Resend returns the current phase's requests, unchanged, for the replicas that have not replied.
func (o *Operation) Resend() []Request {
	if o.kind == 0 || o.done {
		return nil
	}
	if out, planted := o.wrongResend(); planted {
		return out
	}
	return o.requests()
}

// Restart restarts the operation in a newer configuration, and discards the replies from the old one. A write that has chosen its
// tag keeps it, because replicas may already have stored it, and repeats only the Put phase. Other reads and writes start over. A
// copy fails with Stale, because its membership change has ended.
func (o *Operation) Restart(epoch uint64, groups Groups) []Request {
	if o.done || epoch <= o.call.Epoch {
		return nil
	}
	if o.purpose == copying {
		return o.fail(message.Stale, "%s was not copied: the membership change of epoch %d has ended, and the epoch is now %d",
			o.call.Register, o.call.Epoch, epoch)
	}

	o.call.Epoch = epoch
	o.call.Groups = groups.deduplicated()
	o.suspected = nil
	switch {
	case o.kind == 0: // not started yet
		return nil
	case o.chosen:
		return o.begin(Put)
	}
	return o.beginFirst()
}

// Missing returns the minimum number of further replies that the current phase needs. A driver may delay calling Step until it
// has that many.
func (o *Operation) Missing() int {
	if o.kind == 0 || o.done {
		return 0
	}
	return o.missing(o.kind, anyReply)
}

// Done reports whether Result is final.
func (o *Operation) Done() bool { return o.done }

// Chosen reports whether a write has chosen its tag. If the write is abandoned after that, its outcome is unknown: it may take
// effect at any later time, or never. A write that is abandoned earlier never has an effect.
func (o *Operation) Chosen() bool { return o.chosen || o.overtaken }

// Result returns the outcome of the operation.
func (o *Operation) Result() Result {
	return Result{Tag: o.tag, Value: o.value, Rounds: o.rounds, Err: o.err}
}

// Epoch returns the epoch in which the operation is running.
func (o *Operation) Epoch() uint64 { return o.call.Epoch }

// Register returns the register that the operation accesses.
func (o *Operation) Register() message.RegisterID { return o.call.Register }

// Phase returns the ID and kind of the current phase. Its requests carry this ID, and only replies with this ID count.
func (o *Operation) Phase() (OpID, Kind) { return o.call.ID, o.kind }

// Waiting returns the replicas that have not replied in the current phase, in group order.
func (o *Operation) Waiting() []message.Member {
	if o.kind == 0 || o.done {
		return nil
	}
	var silent []message.Member
	for _, m := range o.targets() {
		if !o.replied(m) {
			silent = append(silent, m)
		}
	}
	return silent
}

// beginFirst starts the first phase that the operation still needs.
func (o *Operation) beginFirst() []Request {
	lacksOldOrNew := o.purpose == copying && len(o.call.Groups) != 2 // a copy needs the old group and the new one
	if o.call.Groups.empty() || lacksOldOrNew {
		return o.fail(message.Unavailable, "%s has no replicas in epoch %d; wait for nodes to join", o.call.Register, o.call.Epoch)
	}

	if o.chosen {
		return o.begin(Put)
	}
	if o.purpose == writing {
		return o.begin(GetTag)
	}
	return o.begin(Get)
}

// begin starts a phase without any replies. The phase gets a new ID, so that late replies to earlier phases do not count.
func (o *Operation) begin(k Kind) []Request { return o.beginWith(k, o.replies[:0]) }

// beginWith starts a phase in which the replies in got already count.
func (o *Operation) beginWith(k Kind, got []Reply) []Request {
	o.kind = k
	o.replies = got
	o.call.ID.Phase++
	o.rounds++
	return o.requests()
}

// next advances the operation once the current phase has enough replies.
func (o *Operation) next() []Request {
	switch {
	case o.kind == Put:
		o.done = true
		return nil
	case o.purpose == writing:
		return o.chooseTag()
	}
	return o.writeBack()
}

// chooseTag gives a write its final tag. The tag is higher than every tag on a quorum, and therefore higher than that of every
// write that completed before this one began (REGISTER2).
func (o *Operation) chooseTag() []Request {
	last := max(o.newest().Tag.TS, o.floor)
	if last == math.MaxUint64 {
		return o.fail(message.Unsupported, "%s has reached the maximum timestamp, %d, and cannot be written again; use another register",
			o.call.Register, last)
	}

	o.tag = o.wrongTag(message.Tag{TS: last + 1, Writer: o.writer, Op: o.op})
	o.chosen = true
	return o.begin(Put)
}

// writeBack ensures that the newest value read is on a quorum before it is returned (REGISTER4). Replicas that reported its tag
// have it on disk and count toward the quorum; the others are sent a Put. If the former are already a quorum, the read completes
// without another round.
func (o *Operation) writeBack() []Request {
	newest := o.newest()
	hasNewest := func(r *Reply) bool { return r.Tag == newest.Tag }

	neverWritten := newest.Tag.IsZero()
	// No write-back is needed if the replicas with the newest tag would already be enough acknowledgments for a Put.
	stored := neverWritten || o.missing(Put, hasNewest) == 0
	nothingToCopy := stored && o.purpose == copying
	needsValue := !neverWritten && !nothingToCopy
	if needsValue && !newest.HasValue {
		// Every replica with the newest tag omitted the value, so read again and require it.
		o.needValues = true
		return o.begin(Get)
	}

	o.tag = newest.Tag
	o.value = nil
	if needsValue {
		o.value = newest.Value
	}

	if out, planted := o.wrongWriteBack(); planted {
		return out
	}
	if stored {
		o.done = true
		return nil
	}
	// The replicas that already have the newest tag count as having acknowledged the Put.
	upToDate := slices.DeleteFunc(o.replies, func(r Reply) bool { return r.Tag != newest.Tag })
	return o.beginWith(Put, upToDate)
}

// newest returns the reply with the highest tag, preferring one that includes the value.
func (o *Operation) newest() Reply {
	best := o.replies[0]
	for _, r := range o.replies[1:] {
		order := r.Tag.Compare(best.Tag)
		addsValue := r.HasValue && !best.HasValue
		if order > 0 || (order == 0 && addsValue) {
			best = r
		}
	}
	return best
}

// fail ends the operation with an error. It returns no requests.
func (o *Operation) fail(c message.Code, format string, args ...any) []Request {
	o.done = true
	o.value = nil
	o.err = message.Errorf(c, format, args...)
	return nil
}
