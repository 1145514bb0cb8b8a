package snapshots

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Snapped is a snapshot that was just taken.
type Snapped struct {
	message.Snapshot
	WaitedUS int64 `json:"waited_us"` // for how long writers may have waited
}

const (
	snapTries  = 8
	holdMost   = 1000            // milliseconds that a company is held at most, also if this process dies
	holdWait   = 5 * time.Second // for a company that has no leader
	holdPause  = 20 * time.Millisecond
	keptWait   = 10 * time.Minute // an owner writes all that has changed
	storeWait  = 30 * time.Second
	cutHeldFor = 0 // until it is let go
)

// Snap keeps the whole heap as it is at one instant between the call and its return. It is there when it returns: on the disks of a
// majority of the owners of each company. Writers wait for a few milliseconds; readers notice nothing.
//
// Unavailable names a company that has no majority now, and OutOfMemory says which disks are full.
func (h SnapshotClient) Snap(ctx context.Context, note string) (Snapped, error) {
	return h.SnapWithout(ctx, note)
}

// SnapWithout is Snap without companies that have no majority. Its snapshot can be read, but the heap cannot be restored from it.
func (h SnapshotClient) SnapWithout(ctx context.Context, note string, without ...message.CompanyID) (Snapped, error) {
	if len(note) > message.MaxNote {
		return Snapped{}, message.Errorf(message.InvalidArgument, "the note has %d bytes, and at most %d are possible", len(note), message.MaxNote)
	}
	row := message.Snapshot{Note: note, Incomplete: len(without) > 0}
	return idempotency.Decide(ctx, h.backend, message.KEEP,
		func(b Backend) (Snapped, error) { return New(b).snap(ctx, row, without...) },
		func(_ Backend, data []byte) (s Snapped, err error) {
			err = json.Unmarshal(data, &s.Snapshot)
			return s, err
		})
}

func (h SnapshotClient) snap(ctx context.Context, row message.Snapshot, without ...message.CompanyID) (Snapped, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Snapped{}, err
	}
	s, err := h.cut(ctx, message.SnapCut, without...)
	if len(s.silent) > 0 {
		err = fmt.Errorf("%w; to take it without them: `snap --without %s`", err, strings.Join(s.silent, ","))
	}
	if err == nil {
		row, err = h.record(ctx, s, row)
	}
	if err == nil {
		err = rpc.Change(ctx, h.backend, message.KEEP, row)
	}
	if err != nil {
		return Snapped{}, fmt.Errorf("take a snapshot: %w", err)
	}
	return Snapped{Snapshot: row, WaitedUS: s.waited.Microseconds()}, nil
}

// stillness is companies as they were at one instant: all of them, but for those that were to be left out.
type stillness struct {
	d      *message.Directory
	of     []message.Company
	names  []message.Name // of the allocations in them
	token  uint64
	at     time.Time
	waited time.Duration
	silent []string                     // companies that did not answer
	unsure []message.CompanyID          // that have pledges of transactions
	trees  map[message.CompanyID]string // of receipts, as they were then; filled by record
}

// cut holds all companies, and when all stand still has each keep what it is. Only if every hold had stood until then were they
// like that at one instant; otherwise it tries again.
func (h SnapshotClient) cut(ctx context.Context, how uint64, without ...message.CompanyID) (s stillness, err error) {
	for try := 1; ; try++ {
		if s, err = h.cutOnce(ctx, how, without); err == nil {
			return s, nil
		}
		if try == 1 && (len(s.silent) > 0 || message.CodeOf(err) == message.Leased) && h.backend.SaveMapped(ctx, s.of) {
			continue
		}
		if c := message.CodeOf(err); try == snapTries || ctx.Err() != nil || c != message.Stale && c != message.Busy && c != message.Leased {
			return s, err
		}
		wait.Sleep(ctx, time.Duration(try)*holdPause)
	}
}

func (h SnapshotClient) cutOnce(ctx context.Context, how uint64, without []message.CompanyID) (s stillness, err error) {
	hold, cancel := context.WithTimeout(ctx, holdWait)
	defer cancel()
	if s.d, err = h.backend.Decided(hold); err != nil {
		return s, err
	}
	for _, id := range without {
		if id == 0 || s.d.Company(id) == nil {
			return s, message.Errorf(message.InvalidArgument, "company %s cannot be left out: the heap has companies 1 to %d", id, len(s.d.Companies)-1)
		}
	}
	s.of = slices.DeleteFunc(slices.Clone(s.d.Companies[1:]), func(c message.Company) bool { return slices.Contains(without, c.ID) })
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return s, fmt.Errorf("draw the number of a snapshot: %w", err)
	}
	s.trees = map[message.CompanyID]string{}
	s.token = binary.LittleEndian.Uint64(random[:]) | 1
	begin := time.Now()
	most := uint64(holdMost)
	if how == message.SnapCutHeld {
		most = cutHeldFor
	}
	if err = h.step(hold, &s, message.SnapHold, most); err == nil {
		err = h.calm(hold, s)
	}
	if err == nil {
		err = h.readHeld(hold, &s)
	}
	s.at = time.Now()
	if err == nil {
		err = h.step(hold, &s, how, 0)
	}
	s.waited = time.Since(begin)
	if err != nil {
		h.letGo(ctx, s)
	}
	return s, err
}

// readHeld reads the directory again while the companies are held, so that names and tables are of the same instant as the bytes.
func (h SnapshotClient) readHeld(ctx context.Context, s *stillness) error {
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(d.Companies, s.d.Companies, func(a, b message.Company) bool { return a.Generation == b.Generation }) {
		return message.Errorf(message.Stale, "a company was added, restored or recovered while the snapshot began; try again")
	}
	s.d = d
	s.names, err = h.backend.HeldNames(ctx, s.d, s.of)
	return err
}

// letGo ends a hold, also after ctx has ended.
func (h SnapshotClient) letGo(ctx context.Context, s stillness) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdMost*time.Millisecond)
	defer cancel()
	_ = h.step(ctx, &s, message.SnapLetGo, 0) // it ends by itself otherwise
}

// step has all companies take one step of SNAP, at once.
func (h SnapshotClient) step(ctx context.Context, s *stillness, step, length uint64) error {
	all := s.of
	errs, waiting := make([]error, len(all)), make([]uint64, len(all))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			m := message.New(message.SNAP)
			m.Value, m.Token, m.Length = step, s.token, length
			a, err := h.backend.Do(ctx, all[i].ID, m)
			if err == nil {
				waiting[i], err = a.Length, a.Err()
			}
			errs[i] = err
		})
	}
	wg.Wait()
	s.unsure = nil
	for i, n := range waiting {
		if n > 0 {
			s.unsure = append(s.unsure, all[i].ID)
		}
	}
	for i, err := range errs {
		if c := message.CodeOf(err); step == message.SnapHold && (c == message.Unavailable || c == message.Timeout) {
			s.silent = append(s.silent, all[i].ID.String())
		}
	}
	for _, err := range errs { // the one that is worth another try comes last
		if c := message.CodeOf(err); err != nil && c != message.Stale && c != message.Busy && c != message.Leased {
			return err
		}
	}
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// calm ends the transactions that companies had pledged when they were held. None begins and none commits while all are.
func (h SnapshotClient) calm(ctx context.Context, s stillness) error {
	return wait.Each(s.unsure, func(c message.CompanyID) error {
		a, err := h.backend.Do(ctx, c, message.New(message.LOOK))
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}
		all, err := message.ParseDoubts(a.Data)
		for some := range slices.Chunk(all, mostCalmed) {
			err = cmp.Or(err, wait.Each(some, func(d message.Doubt) error { return h.backend.Settle(ctx, c, d.Home, d.Txn) }))
		}
		return err
	})
}

// mostCalmed is how many transactions are ended at once.
const mostCalmed = 32

// drawing is what the owners of a company say that they have of it.
type drawing struct {
	message.Kept
	name  image.Name
	nodes []message.NodeID
	err   error // of an owner that has nothing
}

// drawn waits until a majority of a company's owners has what was cut on its disk, and the others have had a moment more.
func (h SnapshotClient) drawn(ctx context.Context, s stillness, c message.Company) (best drawing, err error) {
	type said struct {
		kept message.Kept
		node message.NodeID
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan said, len(c.Owners))
	voters := 0
	for _, o := range c.Owners {
		if o.Joining {
			continue
		}
		voters++
		go func() { // ends with ctx, and answers has room for all
			x := said{node: o.Node}
			m := message.New(message.KEPT)
			m.Company, m.Token = c.ID, s.token
			var a *message.Message
			if a, x.err = h.backend.Call(ctx, o.Node, m, keptWait); x.err == nil {
				if x.err = a.Err(); x.err == nil {
					x.err = json.Unmarshal(a.Data, &x.kept)
				}
			}
			answers <- x
		}()
	}
	all := map[string]*drawing{}
	var failed error
	for heard := 0; heard < voters; heard++ {
		var x said
		select {
		case x = <-answers:
		case <-ctx.Done():
			return best, ctx.Err()
		}
		if x.err != nil {
			failed = fmt.Errorf("node %s: %w", x.node, x.err)
			continue
		}
		d := all[x.kept.Image]
		if d == nil {
			d = &drawing{Kept: x.kept}
			if err := d.name.UnmarshalText([]byte(x.kept.Image)); err != nil {
				return best, err
			}
			all[x.kept.Image] = d
		}
		if d.nodes = append(d.nodes, x.node); 2*len(d.nodes) > voters {
			return *d, nil
		}
	}
	if len(all) > 1 {
		return best, message.Errorf(message.Broken, "the owners of company %s drew different images of the same entry; `verify %s` names the one that is wrong", c.ID, c.ID)
	}
	if failed == nil {
		failed = message.Errorf(message.Unavailable, "fewer than half of its owners answer")
	}
	return best, fmt.Errorf("company %s is on the disks of too few of its owners %s: %w", c.ID, rpc.NodeList(c.OwnerNodes()), failed)
}

// record makes a snapshot of what was cut, on the nodes, and the row that it is to have on the list.
func (h SnapshotClient) record(ctx context.Context, s stillness, row message.Snapshot) (message.Snapshot, error) {
	row.TakenMS, row.Companies = s.at.UnixMilli(), len(s.of)
	record := message.SnapshotRecord{Version: message.SnapshotVersion, Cluster: s.d.Settings.Cluster, TakenMS: row.TakenMS, Note: row.Note, Names: s.names, Tables: s.d.Tables}
	if directory.HasTags(s.d) {
		record.Format, record.Incomplete = s.d.Format(), row.Incomplete
	}
	all := make([]drawing, len(s.of))
	var wg sync.WaitGroup
	for i, c := range s.of {
		record.Companies = append(record.Companies, c.ID)
		wg.Go(func() { all[i], all[i].err = h.drawn(ctx, s, c) })
	}
	wg.Wait()
	names := make([]image.Name, len(all))
	for i, d := range all {
		if d.err != nil {
			return row, d.err
		}
		names[i], s.trees[s.of[i].ID] = d.name, d.Tree
		row.Allocations, row.Size, row.Added = row.Allocations+d.Allocations, row.Size+d.Size, row.Added+d.Added
	}
	p := past.Piece(record, names)
	row.ID = p.Name().String()
	return row, h.store(ctx, s, p)
}

// store has the nodes keep the snapshot, and is satisfied when a majority of each company's owners does.
func (h SnapshotClient) store(ctx context.Context, s stillness, p image.Piece) error {
	if thin := h.storeEverywhere(ctx, s, p.Body); len(thin) > 0 {
		return message.Errorf(message.Unavailable, "companies %s are kept by too few of their owners; it was given up", strings.Join(thin, ", "))
	}
	return nil
}

// Snapshots lists the snapshots of the cluster, the oldest first.
func (h SnapshotClient) Snapshots(ctx context.Context) ([]message.Snapshot, error) {
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return nil, err
	}
	return d.Snapshots, nil
}

// FindSnapshot finds the one snapshot whose id begins with these digits, or the newest: message.LastSnapshot.
func (h SnapshotClient) FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error) {
	all, err := h.Snapshots(ctx)
	if err != nil {
		return message.Snapshot{}, err
	}
	return message.FindSnapshot(all, begin)
}

// DropSnapshot removes a snapshot. Nodes delete what no other one needs.
func (h SnapshotClient) DropSnapshot(ctx context.Context, id string) error {
	m := message.New(message.FORGET)
	m.Data = []byte(id)
	return idempotency.Once(ctx, h.backend, message.FORGET, func(b Backend) error { return b.Commit(ctx, m) })
}

// Past opens a snapshot to read it. Its pieces come from the nodes until ctx ends.
func (h SnapshotClient) Past(ctx context.Context, id string) (*past.Heap, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return nil, err
	}
	d := h.backend.Directory()
	var nodes []message.NodeID
	for _, n := range d.Present() {
		nodes = append(nodes, n.ID)
	}
	return past.Open(NewPieces(ctx, h, nodes), name)
}
