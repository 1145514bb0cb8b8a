package history

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// Under write-back, the node that holds a lease may absorb a write, that is, acknowledge it from its cache, and flush it to the
// log later. It is allowed to lose such a write in some circumstances. This file decides where: it inserts Loss operations into
// the history of a cell, and the model in back.go lets the cell revert to an older value only at those.
//
// For each cell, Losses.of goes through these steps:
//
//  1. A Window says that a node lost something, between two of its status replies.
//  2. reasons finds what can excuse that for this cell: the end of the node's process, or the expiry of a lease.
//  3. unflushed finds the writes that may have been only in the node's cache at that time. Without any, nothing can be lost.
//  4. lossEnd finds the time by which the loss must have happened, and a Loss is added for that period.
//
// The end of the file, from the type Absorbed on, only counts writes for the report, and does not affect the verdict.

// Losses is the evidence from which Loss operations are derived (HISTORY11, HISTORY12). One is added to a key's history only if
//
//   - a node reported a loss, or its process ended, which defines a Window;
//   - a fault ended the process, or a lease under which the node had absorbed writes had expired, since a paused or partitioned node
//     cannot flush in time; and
//   - the node had absorbed a write to the key that is not known to have reached the log before the window.
//
// The Loss begins with its cause, because other nodes can see a lease expire long before its holder does. It ends with the window,
// or with an earlier call that proves a flush.
type Losses struct {
	Windows []Window
	Grants  []Grant // the leases that clients were granted
	Faults  []Fault // the injected faults, which may explain why a process ended
}

// Window is a period in which a node lost something that it had absorbed.
type Window struct {
	Node     message.NodeID
	From, To int64 // stamps
	Died     bool  // its process may have ended
	Sure     bool  // its process did end, because another one answered afterwards
}

// Fault is something that was done to the cluster.
type Fault struct {
	At, Until     time.Duration
	Text, Details string                    // shown in a picture
	Stops         func(message.NodeID) bool // whether it may have ended a node's process
}

// slowestFlush is how long after a lease has expired its holder may keep trying to flush before it reports a loss.
const slowestFlush = 35 * time.Second

// addLosses adds the Loss operations to the histories of cells. keys and parts are the result of split.
func (e *Evidence) addLosses(keys []Key, parts map[Key][]Op) {
	for _, k := range keys {
		if k.Space != Cells {
			continue
		}
		if more := e.Losses.of(k, parts[k]); len(more) > 0 {
			parts[k] = append(parts[k], more...)
			sortByCall(parts[k])
		}
	}
}

// of returns the Loss operations for one key, whose calls must be sorted by Call.
func (l *Losses) of(k Key, ops []Op) (out []Op) {
	cached := func(o Op) bool { return o.Back && o.mayBeAbsorbed() }
	if !slices.ContainsFunc(ops, cached) {
		return nil
	}

	// newLoss returns a Loss of the window's node, for the cell of the given write.
	newLoss := func(w Window, write Op, from, to int64) Op {
		return Op{
			Key:    k,
			Do:     Loss,
			Addr:   write.Addr,
			Size:   write.Size,
			Client: lossClient,
			Back:   true,
			Holder: w.Node,
			Call:   from,
			Return: to,
		}
	}

	// addPossible adds a Loss that need not happen. Several windows can have the same cause, and then they extend one Loss.
	addPossible := func(w Window, write Op, from, to int64) {
		from = min(from, to-1) // an operation must begin before it returns
		i := slices.IndexFunc(out, func(x Op) bool { return !x.Sure && x.Holder == w.Node && x.Call == from })
		if i < 0 {
			out = append(out, newLoss(w, write, from, to))
			return
		}
		out[i].Return = max(out[i].Return, to)
	}

	// For each cause of each window, add a possible Loss for the writes that were unflushed at the time. It lasts until the next
	// call that proves a flush (see provesFlush). If the cause is the end of the process, repeat for the writes after that call,
	// because the time of the death is unknown:
	//
	//	window   |--------------------------------------|
	//	calls        write 1     flush       write 2
	//	Losses       |---------------|       |----------|
	leases := l.leasesOf(k, ops)
	for _, w := range l.Windows {
		for _, r := range l.reasons(leases, w, ops) {
			for at := r.from; ; {
				open := unflushed(ops, w, at) // the writes that may be only in the node's cache
				if len(open) == 0 {
					break
				}

				from := max(at, open[0].Call)
				to, lost := lossEnd(ops, open, w, from)
				if lost {
					addPossible(w, open[0], from, to)
				}
				noLaterFlush := to == w.To
				if noLaterFlush || !r.death {
					break // an expired lease loses once, but a process may have died at any time in its window
				}
				at = to + 1
			}

			// The Losses above are optional. If the process certainly ended, its cache is certainly gone, so one more Loss must
			// happen within the window (HISTORY11). It does no harm if everything had been flushed, since it then undoes nothing.
			open := unflushed(ops, w, r.from)
			if r.death && w.Sure && len(open) > 0 {
				loss := newLoss(w, open[0], w.From, w.To)
				loss.Sure = true
				out = append(out, loss)
			}
		}
	}
	return out
}

// mayBeAbsorbed reports whether the call is a write that was absorbed or not answered.
func (o Op) mayBeAbsorbed() bool {
	return o.Do == Write && (o.Absorbed || o.Unknown)
}

// lossClient is the client number of Loss operations. No real client has so high a number.
const lossClient = 1 << 30

// unflushed returns the writes that may be only in the cache of the window's node, at the time at or later in the window. Those are
// its absorbed writes from the last proven flush before at to the end of the window.
func unflushed(ops []Op, w Window, at int64) (open []Op) {
	// A flush is certain only once its call has returned, but it covers only the writes that ended before the call began.
	lastFlush := int64(-1)
	for _, o := range ops {
		if o.Return < at && o.provesFlush(w.Node) {
			lastFlush = max(lastFlush, o.Call)
		}
	}

	for _, o := range ops {
		inPeriod := o.Call < w.To && o.Return >= lastFlush // between that flush and the end of the window
		if o.Holder == w.Node && o.mayBeAbsorbed() && inPeriod {
			open = append(open, o)
		}
	}
	return open
}

// lossEnd returns the latest time for a loss that began at from: the return of the next call that proves a flush, or else the
// end of the window. open holds the unflushed writes. lost is false if that call shows that nothing was lost, because it read
// the last absorbed value, or was a successful sync before the window.
func lossEnd(ops, open []Op, w Window, from int64) (end int64, lost bool) {
	// Find the proof that returns first. A call that overlaps the first write proves nothing about it.
	var proof *Op
	end = w.To
	for i, o := range ops {
		afterStart := o.Call > from && o.Call > open[0].Return
		if afterStart && o.Return < end && o.provesFlush(w.Node) {
			proof = &ops[i]
			end = o.Return
		}
	}
	if proof == nil {
		return end, true
	}

	// A sync within the window may have come after the loss, and found nothing left to flush.
	syncedBeforeWindow := proof.Do == Sync && proof.Return < w.From
	return end, !proof.sees(open) && !syncedBeforeWindow
}

// sees reports whether o is a read that returned the last of the given writes.
func (o Op) sees(open []Op) bool {
	if o.Do != Read || o.Torn != "" {
		return false
	}
	i := slices.IndexFunc(open, func(x Op) bool { return x.Arg == o.Got })
	if i < 0 {
		return false
	}

	// The write is the last one only if no other can have taken effect between it and the read.
	mayFollow := func(y Op) bool {
		return y.Arg != o.Got && y.Return > open[i].Call && y.Call < o.Return
	}
	return !slices.ContainsFunc(open, mayFollow)
}

// reason is a cause of the loss in a window, and the time from which it applies.
type reason struct {
	from  int64
	death bool // the process ended; otherwise a lease expired
}

// reasons returns the possible causes of a key's loss in a window.
func (l *Losses) reasons(leases []Grant, w Window, ops []Op) (out []reason) {
	if w.Died {
		stoppedNode := func(d Fault) bool {
			return d.Stops(w.Node) && int64(d.At) <= w.To && int64(d.Until) >= w.From
		}
		if !slices.ContainsFunc(l.Faults, stoppedNode) {
			return nil // no injected fault explains why the process ended, so no loss is excused
		}
		out = append(out, reason{from: w.From, death: true})
	}

	// A lease is a cause if it may have expired within the window or shortly before it, and the node has written under it.
	for _, g := range leases {
		expiry := g.earliestExpiry()
		nearWindow := expiry <= w.To && expiry >= w.From-int64(slowestFlush)
		if g.Lease.Holder != w.Node || !nearWindow {
			continue
		}

		writtenUnderLease := func(o Op) bool {
			return o.Holder == w.Node && o.Do == Write && g.Call <= o.Return && o.Call <= expiry
		}
		if slices.ContainsFunc(ops, writtenUnderLease) {
			out = append(out, reason{from: expiry})
		}
	}
	return out
}

// leasesOf returns the write leases on a key whose expiry can have lost a write. A lease that the same node replaced in time is
// excluded, because the node flushed before the replacement.
func (l *Losses) leasesOf(k Key, ops []Op) (out []Grant) {
	var here []Grant // all leases on the key
	for _, g := range l.Grants {
		if g.covers(k, ops[0].Addr) {
			here = append(here, g)
		}
	}

	replaced := func(g Grant) bool {
		return slices.ContainsFunc(here, func(n Grant) bool {
			return n.Lease.Holder == g.Lease.Holder && n.Lease.Token > g.Lease.Token && n.Return <= g.earliestExpiry()
		})
	}
	for _, g := range here {
		if g.Lease.Mode == "w" && !replaced(g) {
			out = append(out, g)
		}
	}
	return out
}

// earliestExpiry returns the earliest time at which the leader may have expired a lease. Even a leader with a fast clock waits for
// the full length.
func (g Grant) earliestExpiry() int64 {
	return g.Call + int64(g.Lease.LengthMS)*int64(time.Millisecond)
}

// provesFlush reports whether the call's reply proves that node n had no unflushed write to the key. That is so if the call went
// through another node, which needs n to flush first. It is also so if n itself had to flush for the call: for a sync, a new
// lease, or a change that went through the log.
func (o Op) provesFlush(n message.NodeID) bool {
	switch {
	case o.Unknown || o.Do == Loss || o.Do == Peek: // no reply, no real call, or no access to this allocation
		return false
	case o.Holder != n:
		return o.Do != Sync // a sync by another node flushes only that node's cache
	}

	switch o.Do {
	case Sync, Lease, Swap, Add:
		return true
	case Write:
		return !o.Absorbed
	}
	return false
}

// covers reports whether the lease was requested for key k, or includes address a.
func (g Grant) covers(k Key, a message.Addr) bool {
	end := g.Lease.Address + message.Addr(g.Lease.Size)
	return g.Key == k || (g.Lease.Address <= a && a < end)
}

// Absorbed summarizes the fate of the absorbed writes.
type Absorbed struct {
	Writes int                    `json:"writes"`         // absorbed
	Synced int                    `json:"synced"`         // of those, known to have reached the log: synced, released, or seen at another node
	Lost   map[message.NodeID]int `json:"lost,omitempty"` // seen to be lost, by holder
}

// Absorbed counts the absorbed writes by their fate.
func (e *Evidence) Absorbed() *Absorbed {
	keys, parts := split(e.Ops)
	e.addLosses(keys, parts)
	a := &Absorbed{Lost: map[message.NodeID]int{}}
	for _, k := range keys {
		if k.Space == Cells {
			a.countKey(parts[k])
		}
	}
	return a
}

// countKey adds the writes of one key, whose calls must be sorted by Call, to the counts.
func (a *Absorbed) countKey(ops []Op) {
	lost := map[int]bool{} // by index in ops, so that a write that several losses explain counts once
	for _, l := range ops {
		if l.Do != Loss {
			continue
		}
		for _, i := range missing(ops, l) {
			if !lost[i] {
				lost[i] = true
				a.Lost[l.Holder]++
			}
		}
	}

	for i, o := range ops {
		if !o.Absorbed {
			continue
		}
		a.Writes++
		flushedLater := func(later Op) bool { return o.Return < later.Call && later.provesFlush(o.Holder) }
		if !lost[i] && slices.ContainsFunc(ops[i:], flushedLater) {
			a.Synced++
		}
	}
}

// missing returns the indexes of the absorbed writes that are shown to be lost, because a read during the loss, or the first read
// after it, returned an older value. A read of a later or concurrent write proves nothing.
func missing(ops []Op, loss Op) (lost []int) {
	for _, read := range ops {
		wholeValue := read.Do == Read && read.Code == message.Done && !read.Split
		if !wholeValue || read.Call < loss.Call {
			continue
		}

		if writtenAt, known := written(ops, read.Got); known {
			for i, o := range ops {
				// The write came after the one that the read returned, and before the read and the end of the loss.
				skipped := o.Call > writtenAt && o.Return < min(read.Call, loss.Return)
				if o.Absorbed && o.Holder == loss.Holder && skipped {
					lost = append(lost, i)
				}
			}
		}
		if read.Call > loss.Return {
			break
		}
	}
	return lost
}

// written returns the time at which the write of a value returned, or 0 for the initial value.
func written(ops []Op, v uint64) (at int64, known bool) {
	if v == 0 {
		return 0, true
	}
	i := slices.IndexFunc(ops, func(o Op) bool {
		return (o.Do == Write || o.Do == Swap) && o.Arg == v && !o.Unknown
	})
	if i < 0 {
		return 0, false // the value is the result of an addition
	}
	return ops[i].Return, true
}

func (a *Absorbed) String() string {
	total := 0
	var words []string
	for _, n := range slices.Sorted(maps.Keys(a.Lost)) {
		total += a.Lost[n]
		words = append(words, fmt.Sprintf("node %s: %d", n, a.Lost[n]))
	}

	writes := plural.Count(a.Writes, "write")
	text := fmt.Sprintf("write-back: %s cached, %d confirmed as written back, %d lost", writes, a.Synced, total)
	if total > 0 {
		text += " (" + strings.Join(words, ", ") + ")"
	}
	return text
}
