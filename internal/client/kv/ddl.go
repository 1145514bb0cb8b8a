package kv

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file creates and drops tables. Creating one is a single change of the directory. A drop has three steps:
//
//  1. Set the table's marker in each company, so that no key can be added.
//  2. Delete the table's keys in each company.
//  3. Remove its definition from the directory (TABLEDROP).
//
// The steps are not atomic. If the client dies after step 1, the directory still lists the table, but listings omit it
// (WithoutDropped). Anyone may repeat the steps to finish the drop (FinishDrop).
//
// Two numbers in the directory tell a drop that the data has been rolled back under it:
//
//	Generations  grows with each restore or recovery   deleted keys may be back, so the drop starts again
//	Fence        grows with each restore               the restore may have brought the table back, so the drop fails
//
// Drop calls FinishDrop, which repeats dropOnce. That calls deleteAllKeys for steps 1 and 2 in each company.

// MakeTable creates a table, or adds a newer value type to an existing one. See tables.TableClient.MakeTable. If pack is set, a
// cluster that fills its companies one after another (Settings.Packed) starts the table in only those that are in use.
func (st *Store) MakeTable(ctx context.Context, t message.Table, pack bool) (message.Table, error) {
	if st.InTx(ctx) {
		return t, message.Errorf(message.InvalidArgument, "cannot create a table inside a transaction; create it first")
	}
	for _, text := range t.Types {
		if err := tables.CheckType(text); err != nil {
			return t, err
		}
	}
	if st.Key() != nil { // the request has an idempotency key
		// DefineOnce passes a Store without that key, so the inner call skips this branch.
		return st.DefineOnce(ctx, func(st *Store) (message.Table, error) { return st.MakeTable(ctx, t, pack) })
	}

	// If an interrupted drop has left a table of this name behind, finish that drop first.
	d := st.CurrentDirectory(ctx)
	existing := d.Table(t.Name)
	halfDropped := existing != nil && len(st.WithoutDropped(ctx, *existing)) == 0
	if halfDropped {
		if err := st.FinishDrop(ctx, d, t.Name, existing.ID, d.Fence()); err != nil {
			return t, err
		}
	}

	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return t, err
	}
	t.ID = hex.EncodeToString(id[:])

	req := t
	req.Companies = 0 // the directory chooses the number
	if pack && st.Directory().Settings.Packed {
		req.Companies = message.PackTableByHosts
	}
	if err := st.Change(ctx, message.TABLEADD, req); err != nil {
		return t, err
	}

	// Read the definition back, as the directory has completed it. Interrupted rewords an error, and returns nil for nil.
	d, err := st.Decided(ctx)
	if err != nil || d.Table(t.Name) == nil { // another client may have dropped it already
		return t, multistep.Interrupted(err, t.Name+" was created all the same")
	}

	soon, cancel := st.WithTimeout(ctx, rpc.StatusWait)
	defer cancel()
	st.PublishDirectory(soon) // so that the leaders can serve the table even if the directory becomes unavailable

	s, err := st.findSchema(d, t.Name)
	if err != nil {
		return t, err
	}
	return s.Table, nil
}

// Drop deletes the keys of a table in all companies, and then its definition. find is FindTable or FindNamespace. If Drop fails
// after it has set a marker, the nodes finish the drop.
func (st *Store) Drop(ctx context.Context, name string, find schemaFinder) error {
	if st.InTx(ctx) {
		return message.Errorf(message.InvalidArgument, "cannot drop a table inside a transaction")
	}
	d, err := st.Decided(ctx)
	if err != nil {
		return err
	}

	// Pin the table's ID, so that a retry of a keyed request drops the same table. Another client may meanwhile have finished
	// the drop and created a new table of that name.
	var own idempotency.Lookup[string]
	if s, err := find(d, name); err != nil {
		own.Err = err
	} else {
		own.Value, own.Err = s.ID, s.CheckWritable()
	}
	id, err := idempotency.Pin(ctx, st.Client, "table to drop", own)
	if err != nil {
		return err
	}
	// A restore may bring the table back, and a retry must not drop it again. A restore changes the directory's fence.
	fence, err := idempotency.Pin(ctx, st.Client, "fence of the drop", idempotency.Lookup[uint64]{Value: d.Fence()})
	if err != nil {
		return err
	}

	// Under an idempotency key, Once lets only one attempt commit the TABLEDROP, and gives the others its outcome.
	err = idempotency.Once(ctx, st.Client, message.TABLEDROP, func(cl *rpc.Client) error {
		st := st.On(cl)
		if t := d.Table(name); t == nil || t.ID != id {
			// The table is gone, or a concurrent attempt has pinned a table that is newer than d.
			d, err = st.Decided(ctx)
			if err != nil {
				return err
			}
		}
		return st.FinishDrop(ctx, d, name, id, fence)
	})
	if message.CodeOf(err) == message.Missing { // another client finished the drop during an earlier attempt
		return nil
	}
	return err
}

// FinishDrop drops the table that has a name and an ID. fence is the directory's fence when the drop began: if a restore has
// changed it, FinishDrop fails. It succeeds if another client finishes the drop first.
func (st *Store) FinishDrop(ctx context.Context, d *message.Directory, name, id string, fence uint64) error {
	const state = "some of the data may be gone, so repeat the request" // replaces "nothing was changed" in errors
	for d.Fence() == fence {
		s, err := st.findSchema(d, name)
		if err == nil && s.ID == id { // with another ID, the name belongs to a new table, and the drop is already complete
			// multistep.At makes the requests fail after a restore that d does not know of.
			err = st.dropOnce(multistep.At(ctx, d), s, d.Generations())
		}

		code := message.CodeOf(err)
		if err == nil || code == message.Missing {
			return nil
		}
		// Generations grows when a company is restored or recovered. That may have brought deleted keys back, so start again.
		retryable := code == message.Stale || st.Directory().Generations() != d.Generations()
		if !retryable {
			return multistep.Interrupted(err, state)
		}

		wait.Sleep(ctx, loopBackoff) // the directory refuses until a recovery has finished
		d, err = st.Decided(ctx)
		if err != nil {
			return multistep.Interrupted(err, state)
		}
	}
	return multistep.ErrReplaced
}

// Catalog returns a directory that lists the tables of the snapshot in ctx, or else the current tables without those that are
// being dropped. It refuses a transaction, which could not validate the list when it commits.
func (st *Store) Catalog(ctx context.Context) (*message.Directory, error) {
	if p := scope.Snapshot(ctx); p != nil {
		return &message.Directory{Tables: p.Tables()}, nil
	}
	d, err := st.ListDirectory(ctx)
	if err != nil {
		return nil, err
	}

	d = new(*d) // a copy, because the original is shared
	d.Tables = st.WithoutDropped(ctx, d.Tables...)
	return d, nil
}

// WithoutDropped omits the tables that some company has marked as dropped. It waits only briefly, because listing and defining
// tables must work while a company is down.
func (st *Store) WithoutDropped(ctx context.Context, all ...message.Table) []message.Table {
	ctx, cancel := st.WithTimeout(ctx, rpc.StatusWait)
	defer cancel()

	var checks []byte
	var widest Schema // not a real schema: it has the greatest reach of the tables, so its CompanyIDs may have keys of any of them
	for _, t := range all {
		checks = message.AppendItem(checks, &message.Item{Kind: message.CheckKey, Key: slots.MarkerOf(&t)})
		widest.Span = max(widest.Span, t.Reach()) // a schema's reach is at least its Span
	}

	// One REFRESH checks the markers of all tables in a company. It returns the keys whose version is not 0, which are the
	// markers that exist. Only those are then read, to tell a drop from a read-only namespace. Errors are ignored: a company that
	// does not answer counts as having no markers.
	var dropped sync.Map // a set of table IDs
	_ = wait.Each(widest.CompanyIDs(), func(c message.CompanyID) error {
		m := message.New(message.REFRESH)
		m.Data = checks
		a, err := st.Ask(ctx, c, m)
		if err != nil {
			return err
		}
		marked, err := message.ParseRefreshRows(a.Data, uint64(len(all)))
		for _, x := range marked {
			t := &all[x.Item] // Item is the index of the check
			marker, _ := st.ReadKey(ctx, c, slots.MarkerOf(t))
			if marker.Version != 0 && marker.Kind == markerDropped {
				dropped.Store(t.ID, true)
			}
		}
		return err
	})

	return slices.DeleteFunc(slices.Clone(all), func(t message.Table) bool {
		_, isDropped := dropped.Load(t.ID)
		return isDropped
	})
}

// dropOnce makes one attempt at the three steps of a drop. It fails if a move of slots has begun since s was read, or if a
// restore or a recovery may have brought deleted keys back. generations is Directory.Generations of the directory that s is
// from.
func (st *Store) dropOnce(ctx context.Context, s *Schema, generations uint64) error {
	err := st.Covering(ctx, s, func(s *Schema) error {
		progress := new(dropProgress)
		return wait.Each(s.CompanyIDs(), func(c message.CompanyID) error {
			return st.deleteAllKeys(ctx, c, s, progress)
		})
	})
	if err == nil && s.Pager != nil && s.Moves > 0 { // a namespace whose documents have moved
		err = st.restoreVersionOrder(ctx, s) // so that versions keep growing if the namespace is created again
	}
	if err != nil {
		return err
	}

	return st.Change(ctx, message.TABLEDROP, message.TableDrop{Table: s.Table, Generations: &generations})
}

// dropProgress counts the keys of a table that is being dropped, across all companies.
type dropProgress struct {
	deleted atomic.Uint64
	total   atomic.Uint64 // before the drop began
}

// deleteAllKeys sets a table's marker in one company, so that no key can be added, and then deletes its keys there.
func (st *Store) deleteAllKeys(ctx context.Context, c message.CompanyID, s *Schema, p *dropProgress) error {
	marker := message.Item{Kind: message.SetKey, Route: s.Coverage(), Key: s.MarkerKey(), Value: markerDropped}
	if err := st.changeWithRetry(ctx, c, marker); err != nil {
		return err
	}

	// The range has all key spaces of the table except the first, which holds the marker. No key space has the number MaxUint8.
	allKeys := Range{From: append([]byte(s.Prefix), SpaceKeys), Before: append([]byte(s.Prefix), math.MaxUint8)}
	return st.deleteRange(ctx, c, s, allKeys, p)
}

// deleteRange has a company delete the keys of a dropped table by itself. Each step is one bounded log entry, so that other writers
// get their turn in between.
func (st *Store) deleteRange(ctx context.Context, c message.CompanyID, s *Schema, r Range, p *dropProgress) error {
	step := message.Item{Kind: message.DropKeys, Route: s.Coverage(), Key: r.From, Last: r.Before}
	if s.Pager == nil {
		// Leave the deletions out of the change feed. Only the watchers of a namespace need them, one for each document.
		step.Value = message.DropQuietly
	}

	// Count the keys first, for the progress reports.
	a, err := st.sendScan(ctx, c, scanRequest{Range: r, mode: message.ScanTotal, limit: 1, coverage: s.Coverage()})
	if err != nil {
		return err
	}
	left := a.ScanPage().Count
	p.total.Add(left)

	for left > 0 {
		err := awaitPrepared(ctx, func() (err error) {
			a, err = st.ChangeKeys(ctx, c, step)
			return err
		})
		if err != nil {
			return err
		}
		deleted := p.deleted.Add(a.DropKeysReply().Deleted)
		wait.Report(ctx, "%d of %d keys deleted", deleted, p.total.Load())
		left = a.DropKeysReply().Left
	}
	return nil
}

// changeWithRetry changes keys, and retries while prepared transactions lock them.
func (st *Store) changeWithRetry(ctx context.Context, c message.CompanyID, items ...message.Item) error {
	return awaitPrepared(ctx, func() error {
		_, err := st.ChangeKeys(ctx, c, items...)
		return err
	})
}

// DefineOnce calls run, which creates or redefines a table or a namespace, so that only one attempt of a keyed request commits
// the definition. See [idempotency.Decide].
func (st *Store) DefineOnce(ctx context.Context, run func(*Store) (message.Table, error)) (message.Table, error) {
	// resume finishes a definition that another attempt has committed.
	resume := func(cl *rpc.Client, data []byte) (t message.Table, err error) {
		st := st.On(cl)
		if err := json.Unmarshal(data, &t); err != nil {
			return t, err
		}
		d, err := st.Decided(ctx)
		if err != nil || d.Table(t.Name) == nil { // it may have been removed since
			return t, err
		}

		s, err := st.findSchema(d, t.Name)
		if err != nil {
			return t, err
		}
		if slots.HasMarkers(s.Pager) { // a read-only or custom pager; the other attempt may have died before it set the markers
			err = st.SetReadOnly(ctx, s)
		}
		return s.Table, err
	}
	define := func(cl *rpc.Client) (message.Table, error) { return run(st.On(cl)) }
	return idempotency.Decide(ctx, st.Client, message.TABLEADD, define, resume)
}
