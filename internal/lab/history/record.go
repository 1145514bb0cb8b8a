package history

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// Recorder records the calls of clients. Each client has its own Log, which needs no lock.
type Recorder struct {
	now      func() time.Duration
	last     atomic.Int64 // the latest stamp
	clients  atomic.Int64 // client numbers used so far
	kept     atomic.Int64 // calls that counted against maxCalls
	healed   atomic.Int64 // the stamp of Heal, which marks the end of all faults; 0 before it
	seen     sync.Map     // the groups (see Op.group) in which a call has succeeded since Heal
	maxCalls int64

	mu   sync.Mutex
	logs []*Log
}

// NewRecorder returns a recorder that keeps at most the given number of calls. After that, Log.Begin refuses and its client must stop.
// The function now returns the monotonic time since the start.
func NewRecorder(now func() time.Duration, maxCalls int) *Recorder {
	return &Recorder{now: now, maxCalls: int64(maxCalls)}
}

// Stamp returns the current time, adjusted to increase strictly across all clients (HISTORY1).
func (r *Recorder) Stamp() int64 {
	for {
		last := r.last.Load()
		t := max(last+1, r.now().Nanoseconds())
		if r.last.CompareAndSwap(last, t) {
			return t
		}
	}
}

// Log returns the log for a new client.
func (r *Recorder) Log() *Log {
	l := &Log{r: r, client: int(r.clients.Add(1)) - 1}
	r.mu.Lock()
	r.logs = append(r.logs, l)
	r.mu.Unlock()
	return l
}

// LastLog returns a log that is exempt from the limit, for the few calls that check and clean up after a run.
func (r *Recorder) LastLog() *Log {
	l := r.Log()
	l.unlimited = true
	return l
}

// Mallocs returns the acknowledged allocations, and the sizes of the mallocs that were not answered. It reads the clients'
// logs, which have no lock, so no client may be recording a call meanwhile.
func (r *Recorder) Mallocs() (acked map[Extent]bool, lost []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	acked = map[Extent]bool{}
	for _, l := range r.logs {
		for _, o := range l.ops {
			if o.Do == Malloc {
				acked[Extent{o.Addr, o.Size}] = true
			}
		}
		lost = append(lost, l.lost...)
	}
	return acked, lost
}

// Log holds the calls of one client, in order.
type Log struct {
	r         *Recorder
	client    int
	numbers   uint32   // values handed out so far
	ops       []Op     // the calls that join the history
	tries     []try    // all calls that End has seen, whatever their outcome
	defects   []string // calls that were answered with an internal error
	lost      []uint64 // sizes of mallocs with unknown outcome
	refused   int      // calls that certainly had no effect
	unread    int      // reads without an answer
	unlimited bool     // exempt from the recorder's limit

	grants   []Grant // leases that the client was granted
	Released int     // leases that the client gave back
}

// try is the part of a call that matters for availability.
type try struct {
	group     string
	call, end int64
	ok        bool
}

// Value returns a value that was never written before (HISTORY4).
func (l *Log) Value() uint64 {
	l.numbers++
	return MakeValue(l.client, l.numbers)
}

// Begin stamps a call. It returns false if the recorder is full, and then the call must not be made.
func (l *Log) Begin(o Op) (Op, bool) {
	if !l.unlimited {
		kept := l.r.kept.Add(1)
		if kept > l.r.maxCalls {
			return o, false
		}
	}
	return l.Start(o), true
}

// Start stamps a call that does not count against the recorder's limit.
func (l *Log) Start(o Op) Op {
	o.Client = l.client
	o.Call = l.r.Stamp()
	return o
}

// Granted records that a Lease call was granted. The call joins the cell's history only under write-back.
func (l *Log) Granted(o Op, lease message.Lease) {
	o.Return = l.r.Stamp()
	l.grants = append(l.grants, Grant{Client: o.Client, Key: o.Key, Call: o.Call, Return: o.Return, Lease: lease})
	if o.Back {
		l.ops = append(l.ops, o)
	}
}

// WroteBack records that a Sync succeeded. The call joins the cell's history only under write-back.
func (l *Log) WroteBack(o Op) {
	if o.Back {
		o.Return = l.r.Stamp()
		l.ops = append(l.ops, o)
	}
}

// Answered counts the recorded calls whose outcome is known.
func (l *Log) Answered() int { return len(l.ops) - unknowns(l.ops) }

// Outcome classifies the result of a call.
type Outcome uint8

const (
	Answered Outcome = iota // it took effect, or the error describes the current state
	Refused                 // it certainly did not happen
	Unknown                 // it may have happened, or may yet
)

const maxDefects = 8 // internal errors that one log keeps

// End records the result of a call. If there was a reply, the caller has already set the result fields of o.
func (l *Log) End(o Op, err error) Outcome {
	end := l.r.Stamp()
	out := Classify(err)

	available := out == Answered || message.CodeOf(err) == message.OutOfMemory // a full heap is not an outage
	l.tries = append(l.tries, try{group: o.group(), call: o.Call, end: end, ok: available})
	if out == Answered && l.r.healed.Load() > 0 {
		l.r.seen.LoadOrStore(o.group(), true) // for Recovered
	}

	switch out {
	case Answered:
		o.Return = end
		o.Code = message.CodeOf(err)
		if o.Code == message.NotWritten && o.Do == Read {
			o.Code = message.Done // a register that was never written reads as 0
		}
		l.ops = append(l.ops, o)
	case Refused:
		l.refused++
	case Unknown:
		l.unknown(o)
	}

	e, ok := errors.AsType[*message.Error](err)
	if ok && e.Code == message.Internal && len(l.defects) < maxDefects {
		l.defects = append(l.defects, o.String()+": "+err.Error())
	}
	return out
}

// unknown records a call whose outcome is unknown.
func (l *Log) unknown(o Op) {
	switch {
	case !o.Changes():
		l.unread++
	case o.Do == Malloc:
		// Its address is unknown, so it constrains nothing. The final table shows whether it happened.
		l.lost = append(l.lost, o.Size)
	default:
		o.forgetResult() // marks it as unknown, and as never returning
		o.Code = message.Done
		o.Client = int(l.r.clients.Add(1)) - 1 // a client with a pending call makes no others (HISTORY2)
		l.ops = append(l.ops, o)
	}
}

// Classify determines from an error whether the call took effect. Unavailable and Timeout are Unknown, because a client that gave up
// cannot always tell.
func Classify(err error) Outcome {
	switch {
	case err == nil:
		return Answered
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return Unknown
	}
	switch message.CodeOf(err) {
	case message.AlreadyFree, message.NotAllocated, message.OutOfBounds, message.NotWritten:
		return Answered
	case message.Busy, message.InvalidArgument, message.OutOfMemory, message.Forbidden, message.Leased,
		message.Unsupported, message.NoSuchNode:
		return Refused
	}
	return Unknown
}

// History holds the calls of all clients.
type History struct {
	Ops     []Op                     // sorted by Call
	Tries   int                      // all calls, whatever their outcome
	Refused int                      // calls that certainly had no effect
	Unread  int                      // reads without an answer
	Lost    []uint64                 // sizes asked for by mallocs with unknown outcome
	Defects []string                 // answers with code internal
	Grants  []Grant                  // leases that were granted
	Given   int                      // leases that were released
	Full    bool                     // the recorder reached its limit
	Longest time.Duration            // the longest time for which some group had no successful call
	Where   string                   // the group that was longest without a success
	Back    map[string]time.Duration // how long each group took to work again after Heal
	Never   []string                 // groups that never did
}

// History merges the logs. All clients must have stopped.
func (r *Recorder) History() History {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := History{Full: r.kept.Load() > r.maxCalls}
	var tries, steady []try // steady omits the calls of LastLog
	for _, l := range r.logs {
		h.Ops = append(h.Ops, l.ops...)
		tries = append(tries, l.tries...)
		// Leave out the final checks. Nobody calls in the time before them, which must not count as an outage.
		if !l.unlimited {
			steady = append(steady, l.tries...)
		}
		h.Refused += l.refused
		h.Unread += l.unread
		h.Lost = append(h.Lost, l.lost...)
		h.Defects = append(h.Defects, l.defects...)
		h.Grants = append(h.Grants, l.grants...)
		h.Given += l.Released
	}

	sortByCall(h.Ops)
	h.Tries = len(tries)
	h.Longest, h.Where = longestGap(steady)
	if at := r.healed.Load(); at > 0 {
		h.Back, h.Never = back(tries, at) // here, "back" means back in service, and has nothing to do with write-back
	}
	return h
}

// Unknown counts the changes whose outcome is unknown.
func (h *History) Unknown() int { return len(h.Lost) + unknowns(h.Ops) }

// longestGap returns the longest period in which calls to a group were attempted and none succeeded.
func longestGap(tries []try) (longest time.Duration, where string) {
	groups := map[string][]try{}
	for _, t := range tries {
		groups[t.group] = append(groups[t.group], t)
	}
	for name, all := range groups {
		d := groupGap(all)
		if d > longest || (d == longest && name < where) {
			longest = d
			where = name
		}
	}
	return longest, where
}

// groupGap returns the longest gap of one group, that is, the longest time in which calls were attempted and none succeeded. A
// gap ends at a success, or with the last call. It begins at the previous success or, if no call was in progress then, at the
// start of the next call.
func groupGap(all []try) (longest time.Duration) {
	slices.SortFunc(all, func(a, b try) int { return cmp.Compare(a.end, b.end) })

	// Walk backward in time.
	end := all[len(all)-1].end // the end of the gap after t
	earliest := int64(Forever) // the start of the earliest call that ended after t
	for _, t := range slices.Backward(all) {
		if t.ok {
			longest = max(longest, time.Duration(end-max(t.end, earliest)))
			end = t.end
		}
		earliest = min(earliest, t.call)
	}
	return max(longest, time.Duration(end-earliest))
}

func sortByCall(ops []Op) {
	slices.SortFunc(ops, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
}
