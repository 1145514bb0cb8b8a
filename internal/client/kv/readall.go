package kv

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// To read a whole table as of one instant, a client locks the table in all companies, has each leader open a copy-on-write view
// (with a PIN message), and unlocks. Writers wait only for these round trips, however large the table is. A move of slots
// consists of transactions, so the views hold each key exactly once. The client then reads the views page by page, and closes
// them.
//
// In this file, a view is such a frozen copy of one company's keys. It is unrelated to the interface view in view.go.
//
// There are two levels of retries. tableViews.open repeats until it has views of one instant: openAll locks and opens, and confirm
// checks that the table is still the same. ReadAll starts again from the beginning if a node loses its view during the read, or if
// a restore has replaced the table.

const (
	// firstLockLimit ends an attempt that cannot lock some company or open its view, so that writers in the others go on. It
	// doubles with each attempt, for clusters with slow links.
	firstLockLimit = time.Second
	// openViewsBackoff is the mean pause between attempts.
	openViewsBackoff = 100 * time.Millisecond
	// parallelReads is the number of pages that are requested at once.
	parallelReads = 2
	// If a page of the usual size takes slowPage, larger ones are not requested. They would hold up the client's other requests
	// for seconds.
	slowPage = 500 * time.Millisecond
	// maxRestarts is how often a read begins again because a node lost its view.
	maxRestarts = 3
)

// RowSink receives the rows of a table, in no particular order. Calls do not overlap.
type RowSink interface {
	// Reset discards all rows that were added. It is also called before the first one.
	Reset()
	// Add takes rows with their values.
	Add(rows []message.Row) error
}

// FindAny returns the schema of a table or a namespace in d.
func (st *Store) FindAny(d *message.Directory, name string) (*Schema, error) {
	if t := d.Table(name); t != nil && t.Pager != nil {
		return st.FindNamespace(d, name)
	}
	return st.FindTable(d, name)
}

// ReadAll passes all rows that a table had at one instant to sink, and returns a schema that describes them. It reads the
// snapshot in ctx if there is one; ctx must not carry a transaction. patience limits each step, but not the whole call.
func (st *Store) ReadAll(ctx context.Context, s *Schema, patience time.Duration, sink RowSink) (*Schema, error) {
	if scope.Snapshot(ctx) != nil {
		return s, st.readSnapshot(ctx, s, sink)
	}
	for restarts := 0; ; restarts++ {
		sink.Reset()
		v := &tableViews{st: st, schema: s, nodes: map[message.CompanyID]message.NodeID{}}
		fence := st.Directory().Fence()               // changes with each restore
		err := v.open(multistep.Begin(ctx), patience) // with multistep, confirm notices a restore during open
		if err == nil {
			err = v.read(ctx, patience, sink)
		}
		v.close(ctx)

		// The table was not found. If a restore has replaced it with another of the same name, read that one.
		if message.CodeOf(err) == message.Missing && restarts < maxRestarts {
			d := st.CurrentDirectory(ctx)
			current, findErr := st.FindAny(d, s.Name)
			replaced := findErr == nil && (current.ID != s.ID || d.Fence() != fence)
			if replaced {
				s = current
				continue
			}
		}
		// The only other reason to begin again is a lost view.
		if !errors.As(err, new(lostView)) || restarts == maxRestarts {
			return v.schema, err
		}
	}
}

// readSnapshot is ReadAll for the snapshot in ctx.
func (st *Store) readSnapshot(ctx context.Context, s *Schema, sink RowSink) error {
	sink.Reset()
	for r := s.SpaceRange(SpaceKeys); r.From != nil; {
		page, err := st.ListRange(ctx, s, r, ListOptions{Limit: st.PageKeys(MaxPage), Values: true})
		if err == nil {
			err = sink.Add(page.Rows)
		}
		if err != nil {
			return err
		}
		r.From = page.Next
	}
	return nil
}

// lostView is the error of a read from a node that has failed, or no longer has its view.
type lostView struct{ error }

func (e lostView) Unwrap() error { return e.error }

// tableViews are the views of one table in all its companies.
type tableViews struct {
	st     *Store
	schema *Schema
	token  uint64 // identifies the views of one attempt

	mu    sync.Mutex
	nodes map[message.CompanyID]message.NodeID // the node that has each company's view
}

// request returns a PIN message. step is message.PinOpen, PinRead or PinClose.
func (v *tableViews) request(c message.CompanyID, step uint64, data []byte) *message.Message {
	m := message.New(message.PIN)
	m.Company = c
	m.Token = v.token
	m.Value = step
	m.Data = data
	return m
}

// open opens the views, and retries until all of them show the same instant.
func (v *tableViews) open(caller context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(caller, patience)
	defer cancel()
	// limit bounds one attempt, and so how long the table stays locked. The slack allows for slow links.
	for limit := firstLockLimit + 3*v.st.Slack(); ; limit = min(2*limit, patience) {
		// Scan one key in each company. That finds an unavailable company before anything is locked. It also makes each leader
		// write the document edits that it has only in memory to the log, so that the views include them.
		r := v.schema.SpaceRange(SpaceKeys)
		err := wait.Each(v.schema.CompanyIDs(), func(c message.CompanyID) error {
			_, err := v.st.ScanCompany(ctx, v.schema, c, r.From, r.Before, 1)
			return err
		})
		if err != nil {
			return err
		}

		v.token = rand.Uint64() // a delayed request of an earlier attempt must not replace a view of this one
		ok, err := v.openAll(ctx, r, limit)
		if ok {
			ok, err = v.confirm(ctx)
			if ok || err != nil {
				return err
			}
		}

		// The attempt has failed. Unless the error is final, close the views that it has opened, and try again.
		switch message.CodeOf(err) {
		case message.Done, message.Timeout, message.Unavailable: // Done is no error: a lock was lost, or the table has changed
			// Try again.
		case message.Elsewhere: // the table has grown, and confirm reads its new schema
			if _, err = v.confirm(ctx); err != nil {
				return err
			}
		case message.OutOfMemory: // a node has too many open views
			err = message.Errorf(message.Busy, "%v; try again when one of them has finished", err)
			limit = firstLockLimit / 2 // a slow link was not the cause, so start again at firstLockLimit (the loop doubles this)
		default:
			return err
		}

		v.close(ctx)
		if !wait.Sleep(ctx, rand.N(2*openViewsBackoff)) {
			// Time is up. Report why the last attempt failed, unless it had no error or the caller has given up.
			if err == nil || caller.Err() != nil {
				err = rpc.Expired(ctx, "locking the table", "nothing was changed")
			}
			return err
		}
	}
}

// openAll opens the views. ok is false if they may not belong to one instant.
func (v *tableViews) openAll(ctx context.Context, r Range, limit time.Duration) (ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	companies := v.schema.CompanyIDs()
	whole := r.check(v.schema, digest(nil), 0) // a check of zero keys, which only tells the PIN which range to freeze
	checks := rangeChecks{}
	for _, c := range companies {
		checks.add(c, whole)
	}

	// readLocked calls this function while the range is locked in every company.
	openViews := func() (rangeChecks, error) {
		return checks, wait.Each(companies, func(c message.CompanyID) error {
			return awaitPrepared(ctx, func() error {
				a, err := commit.SendPart(ctx, v.st.Client.Unkeyed(), c, v.request(c, message.PinOpen, checks[c]))
				if err == nil {
					v.mu.Lock()
					defer v.mu.Unlock()
					v.nodes[c] = message.NodeID(a.Value) // the node that has opened the view
				}
				return err
			})
		})
	}

	if len(companies) == 1 { // one view is atomic
		_, err = openViews()
		return err == nil, err
	}
	return v.st.readLocked(ctx, v.schema, r, openViews)
}

// confirm checks that the table was not being dropped when the views were opened, and that it had no other companies. It also
// replaces v.schema with the current one, so that the next attempt uses that if ok is false.
func (v *tableViews) confirm(ctx context.Context) (ok bool, err error) {
	s := v.schema
	err = wait.Each(s.CompanyIDs(), func(c message.CompanyID) error {
		marker, err := v.st.ReadKey(ctx, c, s.MarkerKey())
		if err == nil && marker.Version != 0 && marker.Kind == markerDropped {
			return s.DroppedError()
		}
		return err
	})
	if err != nil {
		return false, err
	}

	d, err := v.st.Decided(ctx)
	if err == nil { // a restored definition may not describe the views
		err = multistep.From(ctx).Check(d)
	}
	if err != nil {
		return false, err
	}

	now, err := v.st.FindAny(d, s.Name)
	if err != nil {
		return false, err
	}
	v.schema = now
	return now.ID == s.ID && slices.Equal(now.CompanyIDs(), s.CompanyIDs()), nil
}

// read takes pages from all views in turn, which keeps each of them from expiring.
func (v *tableViews) read(ctx context.Context, patience time.Duration, sink RowSink) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	turns := make(chan struct{}, parallelReads) // a semaphore
	var firstErr error                          // guarded by v.mu
	// Read each company in a goroutine. After the first error, the canceled context makes page fail, which ends the other loops.
	_ = wait.Each(v.schema.CompanyIDs(), func(c message.CompanyID) error {
		var size uint64                      // of a page; 0 selects the usual one
		for from := []byte{}; from != nil; { // empty is the start of the view, and nil its end
			turns <- struct{}{}
			begin := time.Now()
			rows, next, err := v.page(ctx, c, from, size, patience)
			from = next

			// The link is idle for a round trip after each page. If that is a large part of the time, ask for larger pages.
			if time.Since(begin) < min(2*v.st.Slack(), slowPage) { // the slack is about six round trips
				size = message.MaxData
			}

			v.mu.Lock()
			if err == nil && firstErr == nil {
				err = sink.Add(rows)
			}
			if err != nil && firstErr == nil {
				firstErr = err
				cancel(err)
			}
			v.mu.Unlock()
			<-turns
		}
		return nil
	})
	return firstErr
}

// page returns the rows that begin at from, up to about size bytes. next is nil at the end, and with an error.
func (v *tableViews) page(
	caller context.Context,
	c message.CompanyID,
	from []byte,
	size uint64,
	patience time.Duration,
) (rows []message.Row, next []byte, err error) {
	ctx, cancel := wait.WithIdleTimeout(caller, patience)
	defer cancel()

	// The view exists only on the node that opened it, so ask that node, even if it no longer leads the company.
	ask := func() (*message.Message, error) {
		m := v.request(c, message.PinRead, from)
		m.Size = size
		return v.st.AskNode(ctx, v.nodes[c], m)
	}
	a, err := ask()
	for message.CodeOf(err) == message.Busy && wait.Sleep(ctx, rand.N(conflictBackoff)) {
		a, err = ask()
	}

	switch {
	case caller.Err() != nil:
		return nil, nil, rpc.Expired(caller, "reading the table", "nothing was changed")
	case err != nil:
		return nil, nil, lostView{message.Errorf(message.Unavailable, "cannot read the keys of company %s: %v; run `status` to check the cluster, then try again", c, err)}
	}
	rows, err = message.ParseScanRows(message.ScanValues, a.Data)
	if a.PinReadReply().More && len(rows) > 0 {
		next = message.KeyAfter(rows[len(rows)-1].Key)
	}
	return rows, next, err
}

// close releases the views, even if ctx has ended. Those that it misses expire.
func (v *tableViews) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for c, node := range v.nodes {
		wg.Go(func() {
			for {
				_, err := v.st.AskNode(ctx, node, v.request(c, message.PinClose, nil))
				if message.CodeOf(err) != message.Busy || !wait.Sleep(ctx, rand.N(conflictBackoff)) {
					return
				}
			}
		})
	}
	wg.Wait()
	clear(v.nodes)
}
