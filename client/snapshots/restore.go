package snapshots

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Restored is what Restore has done.
type Restored struct {
	Undo     message.Snapshot `json:"undo"`      // the heap as it was until then: to restore it undoes this
	WaitedUS int64            `json:"waited_us"` // for how long nothing could be written
}

const (
	restoreTries = 8
	foundersWait = 10 * time.Second // for nodes that are fetching what they lack
	foundersLook = 200 * time.Millisecond
	restoreLook  = 20 * time.Millisecond
)

// Restore makes the whole heap what it was when a snapshot was taken. What it is until then becomes a snapshot, too, so that this
// can be undone. All companies begin anew at once, or none does. Allocations that were made since are gone, and leases have ended;
// registers, jobs and settings stay as they are.
//
// Missing means that there is no such snapshot, or that no node that answers has all of it. OutOfMemory: the nodes have too little
// memory, or the cluster has as many snapshots as it can; nothing was done then.
func (h SnapshotClient) Restore(ctx context.Context, id string) (Restored, error) {
	return idempotency.Decide(ctx, h.backend, message.RESTORE,
		func(b Backend) (Restored, error) { return New(b).restoreRetrying(ctx, id) },
		func(b Backend, data []byte) (Restored, error) { return New(b).resumeRestore(ctx, data) })
}

// resumeRestore waits for a restore that another attempt with the same key has committed. data is that attempt's plan.
func (h SnapshotClient) resumeRestore(ctx context.Context, data []byte) (Restored, error) {
	var plan message.Restore
	if err := json.Unmarshal(data, &plan); err != nil || plan.Undo == nil {
		return Restored{}, err
	}
	d, err := h.backend.Decided(ctx)
	if err == nil {
		err = h.serves(ctx, d)
	}
	return Restored{Undo: *plan.Undo}, err
}

// restoreRetrying plans the restore again if the directory changes before it commits.
func (h SnapshotClient) restoreRetrying(ctx context.Context, id string) (Restored, error) {
	for try := 1; ; try++ {
		r, err := h.restore(ctx, id)
		if c := message.CodeOf(err); c != message.Stale || try == restoreTries || ctx.Err() != nil {
			if err != nil {
				err = fmt.Errorf("restore snapshot %.8s: %w", id, err)
			}
			return r, err
		}
		wait.Sleep(ctx, time.Duration(try)*holdPause)
	}
}

func (h SnapshotClient) restore(ctx context.Context, id string) (r Restored, err error) {
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return r, err
	}
	at := slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == id })
	if at < 0 {
		return r, message.Errorf(message.Missing, "there is no such snapshot; `snap ls` lists them")
	}
	if d.Snapshots[at].Incomplete {
		return r, message.Errorf(message.InvalidArgument, "companies were left out when it was taken, and would be lost; read it with `snap r`, or restore another one")
	}
	if len(d.Snapshots) >= message.MaxSnapshots {
		return r, message.Errorf(message.OutOfMemory, "the cluster has %d snapshots, as many as it can, and needs one to undo this; remove one with snap rm ID", len(d.Snapshots))
	}
	heap, err := h.Past(ctx, id)
	if err != nil {
		return r, err
	}
	if err := directory.CanRestore(d, heap.Record); err != nil {
		return r, err
	}
	plan, err := h.planRestore(ctx, d, heap)
	if err != nil {
		return r, err
	}
	if err := h.forestall(ctx); err != nil {
		return r, err
	}
	begin := time.Now()
	s, err := h.cut(ctx, restoreCut)
	if err != nil {
		return r, err
	}
	if s.d.Epoch != d.Epoch {
		h.letGo(ctx, s)
		return r, message.Errorf(message.Stale, "the directory has changed since this restore was planned")
	}
	r.Undo, err = h.record(ctx, s, message.Snapshot{Note: "before " + id[:8] + " was restored", Undoes: id})
	if err != nil {
		h.letGo(ctx, s)
		return r, err
	}
	plan.Undo = &r.Undo
	for i := range plan.Companies {
		plan.Companies[i].Tree = s.trees[plan.Companies[i].Company]
	}
	if err := h.begin(ctx, s, plan); err != nil {
		return r, err
	}
	err = h.serves(ctx, s.d)
	r.WaitedUS = time.Since(begin).Microseconds()
	return r, err
}

// forestall has the owners write what has changed since the last snapshot before anything is held, so that little is left to be
// written while nobody can write.
func (h SnapshotClient) forestall(ctx context.Context) error {
	s, err := h.cut(ctx, message.SnapCut)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	errs := make([]error, len(s.of))
	for i, c := range s.of {
		wg.Go(func() { _, errs[i] = h.drawn(ctx, s, c) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// begin has the directory decide that all companies begin anew. If that was refused, they go on; if nobody knows, they are held
// until the directory says.
func (h SnapshotClient) begin(ctx context.Context, s stillness, plan message.Restore) error {
	err := rpc.Change(ctx, h.backend, message.RESTORE, plan)
	if err == nil {
		return nil
	}
	var d *message.Directory
	unknown := h.void(ctx) // it may still be under way
	if unknown == nil {
		d, unknown = h.backend.Decided(ctx)
	}
	if unknown != nil {
		return fmt.Errorf("%w; whether it is done is not known: nothing can be written until the directory answers, and `snap ls` shows %.8s if it is", err, plan.Undo.ID)
	}
	if slices.ContainsFunc(d.Snapshots, func(x message.Snapshot) bool { return x.ID == plan.Undo.ID }) {
		return nil // its answer was lost, and it was asked again
	}
	h.letGo(ctx, s)
	return err
}

// serves waits until every company has a leader that began from the snapshot, and no majority is left of what it was before: who
// reads from then on reads what was restored.
func (h SnapshotClient) serves(ctx context.Context, before *message.Directory) error {
	for {
		d, err := h.backend.Decided(ctx)
		if err != nil {
			return err
		}
		var asking sync.WaitGroup
		said := make([]message.NodeStatus, len(d.Nodes))
		for _, n := range d.Present() {
			asking.Go(func() {
				rpc.Knows(ctx, h.backend, n.ID, d) // who does not, asks for it
				said[n.ID] = rpc.NodeStatus(ctx, h.backend, n.ID)
			})
		}
		asking.Wait()
		late := lateOf(before, d, said)
		if len(late) == 0 {
			return nil
		}
		wait.Sleep(ctx, restoreLook)
		if ctx.Err() != nil {
			return message.Errorf(message.Timeout, "the heap is restored, but companies %s do not serve yet; `companies` shows when they do", strings.Join(late, ", "))
		}
	}
}

// lateOf lists the companies that do not serve yet what they were restored to.
func lateOf(before, d *message.Directory, said []message.NodeStatus) (late []string) {
	for _, c := range d.Companies[1:] {
		led, old := false, 0
		was := before.Company(c.ID)
		for n, s := range said {
			for _, r := range s.Replicas {
				if r.Company != c.ID {
					continue
				}
				led = led || r.Leader != nil && *r.Leader == message.NodeID(n) && c.Owner(r.Replica) != nil
				if was != nil && was.Generation < c.Generation && was.Owner(r.Replica) != nil {
					old++
				}
			}
		}
		if !led || was != nil && 2*old > len(was.Owners) {
			late = append(late, c.ID.String())
		}
	}
	return late
}

// planRestore says who founds each company: nodes that have its part of the snapshot, its owners before others.
func (h SnapshotClient) planRestore(ctx context.Context, d *message.Directory, heap *past.Heap) (r message.Restore, err error) {
	r = message.Restore{Epoch: d.Epoch, Names: heap.Record.Names, Tables: heap.Record.Tables}
	for begin := time.Now(); ; wait.Sleep(ctx, foundersLook) {
		said := h.copies(ctx, d)
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		var thin bool
		if r.Companies, thin, err = founders(d, heap, said); err == nil && !thin {
			break
		}
		if time.Since(begin) >= foundersWait {
			if err != nil {
				return r, err
			}
			break // fewer found it, and others join
		}
	}
	return r, roomFor(d, heap, r.Companies)
}

// copies asks every node what it has of snapshots. Who is silent has nothing.
func (h SnapshotClient) copies(ctx context.Context, d *message.Directory) [][]message.Copy {
	said := make([][]message.Copy, len(d.Nodes))
	var wg sync.WaitGroup
	for _, n := range d.Present() {
		wg.Go(func() {
			a, err := h.backend.Call(ctx, n.ID, message.New(message.KEPT), rpc.StatusTimeout)
			if err != nil || a.Status != message.Done || json.Unmarshal(a.Data, &said[n.ID]) != nil {
				said[n.ID] = nil
			}
		})
	}
	wg.Wait()
	return said
}

// founders chooses who begins each company. thin says that one has fewer of them than it should, and that an owner that answers
// may have what it lacks soon.
func founders(d *message.Directory, heap *past.Heap, said [][]message.Copy) (all []message.Restored, thin bool, err error) {
	images, last := map[message.CompanyID]image.Name{}, message.CompanyID(len(d.Companies)-1)
	for id, name := range heap.Images() {
		images[id], last = name, max(last, id)
	}
	has := func(n message.NodeID, id message.CompanyID) bool {
		return slices.ContainsFunc(said[n], func(c message.Copy) bool { return c.ID == heap.ID.String() && slices.Contains(c.Companies, id) })
	}
	for id := message.CompanyID(1); id <= last; id++ {
		x := message.Restored{Company: id}
		name, has1 := images[id]
		if has1 {
			x.Image = name.String()
		}
		var first []message.NodeID
		if c := d.Company(id); c != nil {
			first = c.OwnerNodes()
		}
		for _, n := range d.From(message.NodeID(id)) {
			if !slices.Contains(first, n.ID) {
				first = append(first, n.ID)
			}
		}
		later := 0 // owners that may still fetch it; nobody else does
		for _, n := range first {
			switch {
			case said[n] == nil || d.Node(n).Leaving:
			case has1 && !has(n, id):
				if c := d.Company(id); c != nil && slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == n && !o.Joining }) {
					later++
				}
			case len(x.Founders) < ring.Wanted(d, id) && !slices.Contains(x.Founders, n):
				x.Founders = append(x.Founders, n)
			}
		}
		if len(x.Founders) == 0 {
			return nil, true, message.Errorf(message.Missing, "company %s of it is on no node that answers; revive one that has it", id)
		}
		thin = thin || len(x.Founders) < ring.Wanted(d, id) && later > 0
		all = append(all, x)
	}
	return all, thin, nil
}

// roomFor refuses what the founders have too little memory for.
func roomFor(d *message.Directory, heap *past.Heap, all []message.Restored) error {
	next := d.Clone()
	next.Companies = next.Companies[:1]
	for _, x := range all {
		c := message.Company{ID: x.Company, Base: x.Company.Base(), Limit: x.Company.Limit()}
		for _, n := range x.Founders {
			c.Owners = append(c.Owners, message.Owner{Node: n})
		}
		next.Companies = append(next.Companies, c)
	}
	ring.Share(next)
	for _, x := range all {
		if x.Image == "" {
			continue
		}
		need, err := heap.Need(x.Company)
		if err != nil {
			return err
		}
		if room := next.Company(x.Company).Capacity; need > room {
			return message.Errorf(message.OutOfMemory, "company %s of it takes %s, and nodes %s have %s for it; nothing was done, start the nodes with more --memory or add nodes with `node add`",
				x.Company, message.SizeText(need), rpc.NodeList(x.Founders), message.SizeText(room))
		}
	}
	return nil
}

// Void ends the hold of a company whose restore nobody has finished. From then on that restore is refused; if it was done before,
// the hold stays, for the company goes on elsewhere.
func Void(ctx context.Context, h SnapshotClient, company message.CompanyID, generation, token uint64) error {
	if err := h.void(ctx); err != nil {
		return err
	}
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return err
	}
	if c := d.Company(company); c == nil || c.Generation != generation {
		return nil
	}
	m := message.New(message.SNAP)
	m.Value, m.Token = message.SnapLetGo, token
	a, err := h.backend.Do(ctx, company, m)
	if err == nil {
		err = a.Err()
	}
	return err
}

// void has the directory refuse every restore that was planned until now.
func (h SnapshotClient) void(ctx context.Context) error {
	m := message.New(message.RESTORE)
	m.Value = 1
	return h.backend.Commit(ctx, m)
}
