package raft

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	frameInterval = 100 * time.Millisecond // between two frames, and between two polls of a recorder
	logsInterval  = 250 * time.Millisecond // between two polls of the logs
	repeatAfter   = time.Second            // a frame is sent after this time even if nothing has happened
	sortingDelay  = 300 * time.Millisecond // how long events wait in the buffer for those of slower nodes (RAFT2)
	askTimeout    = time.Second
	maxBuffered   = 512 // events; more than anyone can watch
)

// follower collects the events and logs of a company for one stream. It has nothing to do with a Raft follower.
type follower struct {
	heap    web.Heap
	company message.CompanyID
	beganMS float64 // when the stream began; earlier events are dropped
	tasks   sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	events  []event
	logs    []logs // oldest first
	omitted uint64 // the number of events lost since the last frame
}

func millis(t time.Time) float64 { return float64(t.UnixMicro()) / 1000 }

// follow passes frames to send until ctx ends or send fails.
func follow(ctx context.Context, h web.Heap, company message.CompanyID, election time.Duration, send func(frame) error) error {
	f := &follower{heap: h, company: company, beganMS: millis(time.Now())}
	ctx, cancel := context.WithCancel(ctx)
	defer f.tasks.Wait()
	defer cancel()
	f.tasks.Go(func() { f.followLogs(ctx) })

	var sent time.Time
	for wait.Sleep(ctx, frameInterval) {
		next := f.take(millis(time.Now().Add(-sortingDelay)))
		next.ElectionMS = election.Milliseconds()
		hasNews := len(next.Events) > 0 || next.Logs != nil || next.Omitted > 0
		if hasNews || time.Since(sent) >= repeatAfter {
			if err := send(next); err != nil {
				return err
			}
			sent = time.Now()
		}
	}
	return nil
}

// take removes what has happened up to a time from the buffer, and returns it as a frame.
func (f *follower) take(atMS float64) frame {
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.SortStableFunc(f.events, func(a, b event) int { return cmp.Compare(a.AtMS, b.AtMS) })
	n, _ := slices.BinarySearchFunc(f.events, atMS, func(e event, at float64) int { return cmp.Compare(e.AtMS, at) })
	x := frame{AtMS: atMS, Company: f.company, Events: append([]event{}, f.events[:n]...), Omitted: f.omitted}
	f.events = slices.Delete(f.events, 0, n)
	f.omitted = 0

	for len(f.logs) > 0 && f.logs[0].AtMS <= atMS {
		x.Logs = new(f.logs[0]) // the newest report that is due replaces the older ones
		f.logs = f.logs[1:]
	}
	return x
}

// followLogs polls the replicas' logs, and runs followNode for each owner.
func (f *follower) followLogs(ctx context.Context) {
	owners := map[message.NodeID]context.CancelFunc{}
	var (
		view raftlog.View
		last logs
	)
	for ; ctx.Err() == nil; wait.Sleep(ctx, logsInterval) {
		begin := time.Now()

		next, err := f.heap.RaftLogs(ctx, f.company, view)
		if err != nil {
			continue
		}
		view = next

		now := logs{
			FromMS:   millis(begin),
			AtMS:     millis(time.Now()),
			Replicas: []replica{},
			Held:     view.Held(),
			Pending:  view.Pending,
		}
		for _, r := range view.Replicas {
			now.Replicas = append(now.Replicas, replicaOf(r))
			if owners[r.Node] == nil {
				nodeCtx, stop := context.WithCancel(ctx)
				owners[r.Node] = stop
				f.tasks.Go(func() { f.followNode(nodeCtx, r.Node) })
			}
		}

		// Stop following the nodes that are no longer owners.
		for n, stop := range owners {
			if !slices.ContainsFunc(view.Replicas, func(r raftlog.Replica) bool { return r.Node == n }) {
				stop()
				delete(owners, n)
			}
		}

		// Unchanged logs are repeated too, because a viewer ignores a report that overlaps with events.
		repeatDue := now.AtMS-last.AtMS >= float64(2*repeatAfter.Milliseconds())
		if !sameLogs(now, last) || repeatDue {
			last = now
			f.mu.Lock()
			f.logs = append(f.logs[max(0, len(f.logs)-2):], now) // keep three reports, which are enough to span sortingDelay
			f.mu.Unlock()
		}
	}
}

// sameLogs reports whether two reports show the same state, whatever their times.
func sameLogs(a, b logs) bool {
	return slices.EqualFunc(a.Replicas, b.Replicas, sameState) && a.Held == b.Held && slices.Equal(a.Pending, b.Pending)
}

// sameState compares two replicas except for SilentMS, which changes with every poll.
func sameState(a, b replica) bool {
	a.SilentMS, b.SilentMS = 0, 0
	return reflect.DeepEqual(a, b)
}

// followNode polls a node's recorder, which also keeps it recording.
func (f *follower) followNode(ctx context.Context, n message.NodeID) {
	var (
		cursor trace.Cursor
		clock  skew
	)
	for ctx.Err() == nil {
		askCtx, cancel := context.WithTimeout(ctx, askTimeout)
		begin := time.Now()
		firstPoll := cursor == trace.Cursor{}
		const withHeartbeats = true
		reply, err := f.heap.Ask(askCtx, n, cursor.Request(withHeartbeats))
		cancel()

		var batch trace.Batch
		if err == nil && reply.Status == message.Done { // otherwise the logs show the node as unreachable
			batch, err = cursor.Read(reply)
			if err == nil {
				if firstPoll { // events from before the stream began do not count as omitted
					batch.Missed = 0
				}
				aheadUS := clock.measure(begin, time.Now(), batch.NowUS)
				f.add(batch, aheadUS)
			}
		}
		if !batch.More {
			wait.Sleep(ctx, frameInterval)
		}
	}
}

// add buffers the events of a batch that the stream shows. The clock of their node is aheadUS ahead of this one.
func (f *follower) add(b trace.Batch, aheadUS int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.omitted += b.Missed
	for i := range b.Events {
		e := &b.Events[i]
		x := convert(e, aheadUS)
		if !concerns(e, f.company) || x.AtMS < f.beganMS {
			continue
		}
		if len(f.events) < maxBuffered {
			f.events = append(f.events, x)
		} else {
			f.omitted++
		}
	}
}

// skew estimates how far a node's clock is ahead of this one, in microseconds.
type skew struct{ aheadUS int64 }

// measure updates and returns the estimate. The node's clock read nowUS at some moment between begin and end on this clock,
// which gives a lower and an upper bound for the skew. The estimate moves only as far as needed to be within the bounds. It
// therefore stays 0 for a node that shares this clock, whose events then keep their exact order.
func (s *skew) measure(begin, end time.Time, nowUS int64) int64 {
	atLeast := nowUS - end.UnixMicro()
	atMost := nowUS - begin.UnixMicro()
	s.aheadUS = min(max(s.aheadUS, atLeast), atMost)
	return s.aheadUS
}
