package snapshots

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/core/ring"
	"dmalloc/message"
)

// SnapFile is a snapshot that was written into a file, or read from one.
type SnapFile struct {
	message.Snapshot
	Since  string `json:"since,omitempty"` // the snapshot that the file needs, for it lacks what that has
	Bytes  uint64 `json:"bytes"`           // of the file
	Pieces int    `json:"pieces"`
	Known  bool   `json:"known,omitempty"` // the cluster had the snapshot already
}

const (
	loadWait  = 10 * time.Minute // for a node to take pieces: it may have to fetch what the file leaves out
	loadAlive = 30 * time.Second // without input, after which the node is told that more will come
	copyPause = 100 * time.Millisecond
)

// SaveSnapshot writes a snapshot as a file, which LoadSnapshot reads in this cluster or another one. The ids may be shortened.
// Without the snapshot since, "" for none, the file is of no use: it lacks what that has. progress is told how far it is; it may be
// nil. After an error what was written is of no use.
func (h SnapshotClient) SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (f SnapFile, err error) {
	if f.Snapshot, err = h.FindSnapshot(ctx, id); err != nil {
		return f, err
	}
	name, err := nameOf(f.ID)
	if err != nil {
		return f, err
	}
	d := h.backend.Directory()
	var base image.Name
	var known image.Names
	if since != "" {
		if base, known, err = h.allOf(ctx, d, since); err != nil {
			return f, err
		}
		if f.Since = base.String(); base == name {
			return f, message.Errorf(message.InvalidArgument, "a file with what snapshot %.8s has and %.8s lacks would be empty; name an earlier one", f.ID, f.Since)
		}
	}
	out := image.NewFileWriter(&reporter{Writer: w, say: progress}, base, known)
	p, err := past.Open(NewPieces(ctx, h, h.holders(d, 0)), name)
	if err != nil {
		return f, fmt.Errorf("read snapshot %.8s: %w", f.ID, err)
	}
	for company, part := range p.Images() {
		if err := image.Keep(out, NewPieces(ctx, h, h.holders(d, company)), part); err != nil {
			return f, fmt.Errorf("save company %s of snapshot %.8s: %w", company, f.ID, err)
		}
	}
	if err = image.Keep(out, NewPieces(ctx, h, h.holders(d, 0)), name); err == nil {
		err = out.End()
	}
	f.Bytes, f.Pieces = out.Bytes(), out.Pieces()
	return f, err
}

func nameOf(id string) (n image.Name, err error) { return n, n.UnmarshalText([]byte(id)) }

// allOf names all pieces of a snapshot.
func (h SnapshotClient) allOf(ctx context.Context, d *message.Directory, id string) (n image.Name, all image.Names, err error) {
	s, err := h.FindSnapshot(ctx, id)
	if err == nil {
		n, err = nameOf(s.ID)
	}
	if err != nil {
		return n, nil, err
	}
	if all, err = image.AllNames(NewPieces(ctx, h, h.holders(d, 0)), n); err != nil {
		return n, nil, fmt.Errorf("read snapshot %.8s: %w", s.ID, err)
	}
	return n, all, nil
}

// holders are the nodes that may have a company's part of a snapshot, the likeliest first.
func (h SnapshotClient) holders(d *message.Directory, id message.CompanyID) []message.NodeID {
	all := ring.Keepers(d, id)
	for _, n := range d.From(h.backend.Home()) {
		if !slices.Contains(all, n.ID) {
			all = append(all, n.ID)
		}
	}
	return all
}

// reporter tells how much has passed.
type reporter struct {
	io.Writer
	io.Reader
	say  func(string)
	done uint64
	told uint64
}

const reportEvery = 4 << 20

func (r *reporter) count(n int) {
	if r.done += uint64(n); r.say != nil && r.done-r.told >= reportEvery {
		r.told = r.done
		r.say(message.RoughSize(r.done))
	}
}

func (r *reporter) Write(p []byte) (int, error) {
	n, err := r.Writer.Write(p)
	r.count(n)
	return n, err
}

func (r *reporter) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count(n)
	return n, err
}

// LoadSnapshot reads a file that SaveSnapshot wrote, here or in another cluster, and puts the snapshot on this cluster's list. It
// returns when a majority of the owners of each company has it. progress is told how far it is, and then what it waits for; it may
// be nil.
func (h SnapshotClient) LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (f SnapFile, err error) {
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return f, err
	}
	if err := directory.CanSnap(d); err != nil {
		return f, err
	}
	if len(d.Snapshots) >= message.MaxSnapshots && h.backend.Key() == nil { // a repetition may find its own snapshot on the full list
		return f, message.Errorf(message.OutOfMemory, "the cluster has %d snapshots, as many as it can; remove one with snap rm ID", len(d.Snapshots))
	}
	l, err := h.newLoader(ctx)
	if err != nil {
		return f, err
	}
	defer l.close()
	file, err := past.ReadFile(&reporter{Reader: r, say: progress}, func(base *image.Name) error {
		if base == nil || slices.ContainsFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == base.String() }) {
			return nil
		}
		return message.Errorf(message.Missing, "the file has only what changed since snapshot %.8s, which this cluster does not have; load that one first", base)
	}, l.put)
	if err == nil {
		err = l.flush()
	}
	if err != nil {
		return f, err
	}
	f.ID, f.Bytes, f.Pieces = file.ID.String(), file.Bytes, file.Pieces
	if file.Base != nil {
		f.Since = file.Base.String()
	}
	// The caller has not seen the file, so its id cannot tell two files apart.
	return idempotency.Decide(ctx, idempotency.Subkey(h.backend, f.ID), message.KEEP,
		func(b Backend) (SnapFile, error) { return New(b).keepFile(ctx, d, l, file, f, progress) },
		func(b Backend, data []byte) (SnapFile, error) {
			h := New(b)
			if err := json.Unmarshal(data, &f.Snapshot); err != nil {
				return f, err
			}
			if _, err := h.FindSnapshot(ctx, f.ID); message.CodeOf(err) == message.Missing { // removed since
				return f, nil
			}
			return f, h.copied(ctx, f.ID, file.Record.Companies, progress)
		})
}

// keepFile puts a snapshot on the list whose pieces l has stored.
func (h SnapshotClient) keepFile(ctx context.Context, d *message.Directory, l *loader, file past.File, f SnapFile, progress func(string)) (SnapFile, error) {
	if i := slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == f.ID }); i >= 0 {
		f.Snapshot, f.Known = d.Snapshots[i], true
		return f, nil
	}
	if err := l.keep(past.Piece(file.Record, file.Images)); err != nil {
		return f, err
	}
	f.TakenMS, f.Note, f.Companies, f.Added = file.Record.TakenMS, file.Record.Note, len(file.Images), l.added
	f.Incomplete = file.Record.LacksCompanies()
	for _, n := range file.Images {
		im, is := file.Parts[n]
		if !is { // the file left it out
			got, err := NewPieces(ctx, h, []message.NodeID{l.to}).Get([]image.Name{n})
			if err == nil {
				im, err = company.ParseImage(got[0])
			}
			if err != nil {
				return f, err
			}
		}
		f.Allocations, f.Size = f.Allocations+im.Allocations, f.Size+im.Size
	}
	if err := rpc.Change(ctx, h.backend, message.KEEP, f.Snapshot); err != nil {
		return f, fmt.Errorf("put the snapshot on the list: %w", err)
	}
	return f, h.copied(ctx, f.ID, file.Record.Companies, progress)
}

// loader sends pieces to a node, a message at a time. While that writes them, the next ones are read.
type loader struct {
	h     SnapshotClient
	ctx   context.Context //nolint:containedctx // it lives for one call
	to    message.NodeID
	token uint64

	next  []byte // pieces that are not sent yet
	count uint64 // of them
	sent  uint64 // pieces before them
	added uint64
	under chan error // the answer that is awaited; nil: none

	quit chan struct{}
	wg   sync.WaitGroup // of alive
}

// newLoader finds a node that answers: the one that the client is on, if it does.
func (h SnapshotClient) newLoader(ctx context.Context) (*loader, error) {
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("draw the number of a snapshot: %w", err)
	}
	l := &loader{h: h, ctx: ctx, token: binary.LittleEndian.Uint64(random[:]) | 1, quit: make(chan struct{})}
	last := error(message.Errorf(message.Unavailable, "no node answers"))
	for _, n := range h.backend.Directory().From(h.backend.Home()) {
		l.to = n.ID
		_, err := l.say(ctx, loadPieces, nil, 0, rpc.StatusTimeout)
		if err == nil {
			l.wg.Go(l.alive)
			return l, nil
		}
		if last = err; ctx.Err() != nil {
			break
		}
	}
	return nil, last
}

// alive tells the node now and then that more will come: who writes into a pipe may take long.
func (l *loader) alive() {
	tick := time.NewTicker(loadAlive)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			_, _ = l.say(l.ctx, loadPieces, nil, 1, rpc.StatusTimeout)
		case <-l.ctx.Done():
			return
		case <-l.quit:
			return
		}
	}
}

// What a STORE with pieces of a file has as its value.
const (
	loadPieces = 1
	loadForget = 2
)

// say sends a STORE of pieces.
func (l *loader) say(ctx context.Context, what uint64, data []byte, before uint64, most time.Duration) (added uint64, err error) {
	m := message.New(message.STORE)
	m.Value, m.Token, m.Size, m.Data = what, l.token, before, data
	a, err := l.h.backend.Call(ctx, l.to, m, most)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return 0, err
	}
	return a.Value, nil
}

func (l *loader) put(_ image.Name, p image.Piece) error {
	if len(l.next)+image.Encoded(p) > message.MaxData {
		if err := l.send(); err != nil {
			return err
		}
	}
	if l.next == nil {
		l.next = make([]byte, 0, message.MaxData)
	}
	l.next = image.AppendPiece(l.next, p)
	l.count++
	return nil
}

// send sends what has come together, when the message before it was answered.
func (l *loader) send() error {
	if err := l.wait(); err != nil || l.count == 0 {
		return err
	}
	data, before := l.next, l.sent
	under := make(chan error, 1)
	go func() { // ends with ctx
		added, err := l.say(l.ctx, loadPieces, data, before, loadWait)
		l.added = added // under orders the two
		under <- err
	}()
	l.next, l.count, l.sent, l.under = nil, 0, before+l.count, under
	return nil
}

// wait waits for the answer to the last message.
func (l *loader) wait() error {
	if l.under == nil {
		return nil
	}
	err := <-l.under
	l.under = nil
	if errors.Is(err, rpc.ErrSilent) {
		err = message.Errorf(message.Unavailable, "node %s takes no more pieces; nothing was kept, load the file again", l.to)
	}
	return err
}

func (l *loader) flush() error {
	if err := l.send(); err != nil {
		return err
	}
	return l.wait()
}

// keep has the node keep the snapshot.
func (l *loader) keep(p image.Piece) error {
	m := message.New(message.STORE)
	m.Token, m.Data = l.token, p.Body
	a, err := l.h.backend.Call(l.ctx, l.to, m, storeWait)
	if err == nil {
		err = a.Err()
	}
	return err
}

// close has the node forget what belongs to no snapshot, also where ctx is over.
func (l *loader) close() {
	_ = l.wait()
	close(l.quit)
	l.wg.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), rpc.StatusTimeout)
	defer cancel()
	_, _ = l.say(ctx, loadForget, nil, 0, rpc.StatusTimeout) // it forgets by itself otherwise
}

// copiesOf counts the nodes that have what they should of a snapshot, for each company.
func (h SnapshotClient) copiesOf(ctx context.Context, d *message.Directory, id string) map[message.CompanyID]int {
	have := map[message.CompanyID]int{}
	var mu sync.Mutex // guards have
	var wg sync.WaitGroup
	for _, n := range d.Present() {
		wg.Go(func() {
			m := message.New(message.KEPT)
			m.Data = []byte(id)
			a, err := h.backend.Call(ctx, n.ID, m, rpc.StatusTimeout)
			var c message.Copy
			if err != nil || a.Status != message.Done || json.Unmarshal(a.Data, &c) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, company := range c.Companies {
				if slices.Contains(ring.Keepers(d, company), n.ID) {
					have[company]++
				}
			}
		})
	}
	wg.Wait()
	return have
}

// copied waits until a majority of those who keep each company has its part of a snapshot.
func (h SnapshotClient) copied(ctx context.Context, id string, companies []message.CompanyID, progress func(string)) error {
	tick := time.NewTicker(copyPause)
	defer tick.Stop()
	for {
		d := h.backend.Directory()
		have := h.copiesOf(ctx, d, id)
		waits := ""
		for _, c := range companies {
			if all := ring.Keepers(d, c); 2*have[c] <= len(all) {
				waits = fmt.Sprintf("company %s is on %d of nodes %s", c, have[c], rpc.NodeList(all))
				break
			}
		}
		if waits == "" {
			return nil
		}
		if progress != nil {
			progress(waits)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return message.Errorf(message.CodeOf(ctx.Err()), "snapshot %.8s is on the list, but not yet on the disks of most owners: %s; the nodes go on copying it", id, waits)
		}
	}
}
