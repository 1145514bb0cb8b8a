package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Workloads that change something through one member while a client of another member watches it. For etcd, both are a put.
const (
	Event    = "event"     // an edit of a document
	KeyEvent = "key event" // a put into a table
)

const (
	changeInterval = time.Millisecond
	eventTimeout   = 10 * time.Second // for a watch to start, and for the last event after the changes have ended
)

// watchTarget is an object that is changed through one member and watched through another. Each change increases its revision.
type watchTarget interface {
	// change makes the n-th change, counting from 0, and returns the new revision.
	change(ctx context.Context, n int) (rev uint64, err error)
	// watch reports the current revision and then later ones, until ctx ends. It may skip revisions.
	watch(ctx context.Context, notify func(rev uint64)) error
}

// newWatchTarget returns a watchTarget that writes through the first connection and watches through the second.
func newWatchTarget(ctx context.Context, work string, conns []Conn) (s watchTarget, release func(), err error) {
	if len(conns) < 2 {
		return nil, nil, message.Errorf(message.InvalidArgument, "measuring events requires two connections")
	}
	if e, ok := conns[0].(*etcdConn); ok {
		// take makes up an unused address, which serves as the key.
		return &etcdTarget{writer: e, watcher: conns[1].(*etcdConn), at: e.take(16).Address}, func() {}, nil
	}

	h, ok := conns[0].(*client.Conn)
	if !ok {
		return nil, nil, message.Errorf(message.Unsupported, "this peer does not support watches")
	}
	if work == KeyEvent {
		release, err = measuredTable(ctx, h)
		return &keyTarget{writer: h, watcher: conns[1].(*client.Conn)}, release, err
	}
	_, release, err = documents(ctx, conns, DocumentEdit) // creates the namespace measuredDocuments
	return &documentTarget{
		writer:  h,
		watcher: conns[1].(*client.Conn),
		name:    measuredDocuments + "/" + client.NewDocumentID(),
	}, release, err
}

// documentTarget is a document with one entry.
type documentTarget struct {
	writer, watcher *client.Conn
	name            string
}

func (s *documentTarget) change(ctx context.Context, n int) (uint64, error) {
	kind := client.DocumentInsert
	if n > 0 {
		kind = client.DocumentModify
	}
	entry := entryOf(0, make([]byte, 16))
	e := &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: kind, Entry: entry}}}
	done, err := s.writer.EditDocument(ctx, s.name, e, client.AnyVersion)
	return done.Rev, err
}

func (s *documentTarget) watch(ctx context.Context, notify func(rev uint64)) error {
	return s.watcher.WatchDocuments(ctx, []client.Seen{{Name: s.name}}, func(e client.DocumentEvent) error {
		if e.Kind != client.DocumentState { // that kind reports the state of the watch, and is not a change
			notify(e.Rev)
		}
		return nil
	})
}

// keyTarget is a key of a table.
type keyTarget struct{ writer, watcher *client.Conn }

const watchedKey = "watched"

func (s *keyTarget) change(ctx context.Context, _ int) (uint64, error) {
	// measured is the name of the table, and letters returns a JSON string of 16 letters.
	row, err := s.writer.TablePut(ctx, measured, watchedKey, letters(make([]byte, 16)), client.AnyVersion)
	return row.Version, err
}

func (s *keyTarget) watch(ctx context.Context, notify func(rev uint64)) error {
	for e, err := range s.watcher.WatchTable(ctx, measured, client.WatchOptions{Key: watchedKey}) {
		if err != nil {
			return err
		}
		if e.Kind == client.WatchPut {
			notify(e.Row.Version)
		}
	}
	return nil
}

// etcdTarget is a key in etcd. Its methods encode and decode protobuf fields by their numbers (etcd_proto.go).
type etcdTarget struct {
	writer, watcher *etcdConn
	at              message.Addr
}

func (s *etcdTarget) change(ctx context.Context, _ int) (uint64, error) {
	request := appendBytes(nil, putKey, key(s.at))
	request = appendBytes(request, putValue, make([]byte, 16))
	answer, err := s.writer.call(ctx, etcdPut, request)
	return revisionOf(answer), err
}

func (s *etcdTarget) watch(ctx context.Context, notify func(rev uint64)) error {
	return s.watcher.watch(ctx, appendBytes(nil, watchKey, key(s.at)), func(answer []byte) bool {
		if created, _ := find(answer, watchCreated); created.number == 1 { // the first response confirms the watch
			notify(revisionOf(answer))
		}
		for e := range fields(answer, watchEvents) {
			revision, _ := find(e.bytes, eventKV, kvModRevision)
			notify(revision.number)
		}
		return true
	})
}

// notifications records when a watcher was notified of each revision.
type notifications struct {
	mu     sync.Mutex    // guards what follows
	revs   []uint64      // increasing
	at     []time.Time   // when each of revs arrived
	signal chan struct{} // signalled after each revision
}

// record notes the arrival of a revision, unless that revision or a later one has already arrived.
func (h *notifications) record(rev uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.revs); n > 0 && h.revs[n-1] >= rev {
		return
	}
	h.revs = append(h.revs, rev)
	h.at = append(h.at, time.Now())
	wait.Signal(h.signal)
}

// arrival returns the time at which the watcher was first notified of rev or a later revision.
func (h *notifications) arrival(rev uint64) (at time.Time, notified bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, _ := slices.BinarySearch(h.revs, rev)
	if i == len(h.revs) {
		return at, false
	}
	return h.at[i], true
}

// await waits until the watcher has been notified of rev or a later revision.
func (h *notifications) await(ctx context.Context, rev uint64) (time.Time, error) {
	for {
		if at, notified := h.arrival(rev); notified {
			return at, nil
		}
		select {
		case <-h.signal:
		case <-ctx.Done():
			return time.Time{}, message.Errorf(message.Timeout, "the watcher did not receive revision %d", rev)
		}
	}
}

// listen creates the target with a first change, starts a watcher, and waits until the watch is established. end
// stops the watcher.
func listen(ctx context.Context, s watchTarget) (h *notifications, end func(), err error) {
	h = &notifications{signal: make(chan struct{}, 1)}
	if _, err := s.change(ctx, 0); err != nil {
		return nil, nil, err
	}
	end = bench.InBackground(ctx, func(ctx context.Context) { _ = s.watch(ctx, h.record) }) // await notices a failure

	ready, stop := context.WithTimeout(ctx, eventTimeout)
	defer stop()
	_, err = h.await(ready, 1) // any revision will do
	if err != nil {
		end()
	}
	return h, end, err
}

// ackedChange is a change that was acknowledged.
type ackedChange struct {
	begun time.Time
	rev   uint64
}

// events makes a change every millisecond, and measures the time until a watcher on another member is notified of each.
func events(ctx context.Context, o *Order, conns []Conn) (Result, error) {
	s, release, err := newWatchTarget(ctx, o.Work, conns)
	if err != nil {
		return Result{}, err
	}
	defer release()
	return follow(ctx, o, s)
}

// follow runs the measurement that events describes, on a given target.
func follow(ctx context.Context, o *Order, s watchTarget) (Result, error) {
	h, end, err := listen(ctx, s)
	if err != nil {
		return Result{}, err
	}
	defer end()

	var (
		r         Result
		mu        sync.Mutex // guards r and done
		done      []ackedChange
		wg        sync.WaitGroup
		slots     = make(chan struct{}, o.InFlight) // limits the changes in flight
		warmupEnd = time.Now().Add(o.Warmup)
		until     = warmupEnd.Add(o.Length)
	)

	// Start a change at each tick, without waiting for the previous ones.
	tick := time.NewTicker(changeInterval)
	defer tick.Stop()
	for n := 1; ctx.Err() == nil && time.Now().Before(until); n++ {
		<-tick.C
		slots <- struct{}{}
		begun := time.Now()
		wg.Go(func() {
			defer func() { <-slots }()
			rev, err := s.change(ctx, n)

			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				r.Errors++
				r.Error = cmp.Or(r.Error, err.Error())
			case begun.After(warmupEnd):
				done = append(done, ackedChange{begun: begun, rev: rev})
			}
		})
	}
	wg.Wait()

	if len(done) == 0 {
		return r, message.Errorf(message.Timeout, "no change completed within %v: %s", o.Length, r.Error)
	}

	// Match each change with its notification.
	last, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	took := make([]time.Duration, len(done))
	for i, c := range done {
		at, err := h.await(last, c.rev)
		if err != nil {
			return r, err
		}
		took[i] = at.Sub(c.begun)
	}
	return ResultOf(bench.Sum(o.Work, took, r.Errors, 0, o.Length), r.Error), nil // 0: no bytes are counted
}

// NextEvent measures how long a failover interrupts a watch. It calls kill, which kills the leader, and returns the time until a
// watcher is notified of a change that started afterwards. conns must lead to surviving members: the first writes, and the
// second watches.
func NextEvent(ctx context.Context, conns []Conn, kill func() error) (time.Duration, error) {
	s, release, err := newWatchTarget(ctx, Event, conns)
	if err != nil {
		return 0, err
	}
	defer release()
	h, end, err := listen(ctx, s)
	if err != nil {
		return 0, err
	}
	defer end()

	begin := time.Now()
	if err := kill(); err != nil {
		return 0, err
	}
	for {
		// The dmalloc client fails over by itself. An attempt on etcd needs a time limit, so that the loop can try again.
		try, cancel := ctx, func() {}
		if _, ours := s.(*documentTarget); !ours {
			try, cancel = context.WithTimeout(ctx, tryFor)
		}
		rev, err := s.change(try, 1) // listen has made change 0, which created the target
		cancel()
		if err == nil {
			at, err := h.await(ctx, rev)
			return at.Sub(begin), err
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("no change succeeded after the leader was killed: %w", err)
		}
		time.Sleep(tryAgain)
	}
}
