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

// File is a snapshot that was written into a file, or read from one.
type File struct {
	message.Snapshot
	Since  string `json:"since,omitempty"` // the snapshot that the file needs, for it lacks what that has
	Bytes  uint64 `json:"bytes"`           // of the file
	Pieces int    `json:"pieces"`
	Known  bool   `json:"known,omitempty"` // the cluster had the snapshot already
}

const (
	uploadTimeout     = 10 * time.Minute // for a node to take pieces: it may have to fetch what the file leaves out
	keepAliveInterval = 30 * time.Second // without input, after which the node is told that more will come
	replicationPoll   = 100 * time.Millisecond
)

// SaveSnapshot writes a snapshot as a file, which LoadSnapshot reads in this cluster or another one. The ids may be shortened.
// Without the snapshot since, "" for none, the file is of no use: it lacks what that has. progress is told how far it is; it may be
// nil. After an error what was written is of no use.
func (sc SnapshotClient) SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (f File, err error) {
	if f.Snapshot, err = sc.FindSnapshot(ctx, id); err != nil {
		return f, err
	}
	name, err := parseID(f.ID)
	if err != nil {
		return f, err
	}
	d := sc.backend.Directory()
	var base image.Name
	var known image.Names
	if since != "" {
		if base, known, err = sc.chunkNames(ctx, d, since); err != nil {
			return f, err
		}
		if f.Since = base.String(); base == name {
			return f, message.Errorf(message.InvalidArgument, "a file with what snapshot %.8s has and %.8s lacks would be empty; name an earlier one", f.ID, f.Since)
		}
	}
	out := image.NewFileWriter(&progressCounter{Writer: w, report: progress}, base, known)
	p, err := past.Open(NewChunkReader(ctx, sc, sc.sourceNodes(d, 0)), name)
	if err != nil {
		return f, fmt.Errorf("read snapshot %.8s: %w", f.ID, err)
	}
	for company, part := range p.Images() {
		if err := image.Keep(out, NewChunkReader(ctx, sc, sc.sourceNodes(d, company)), part); err != nil {
			return f, fmt.Errorf("save company %s of snapshot %.8s: %w", company, f.ID, err)
		}
	}
	if err = image.Keep(out, NewChunkReader(ctx, sc, sc.sourceNodes(d, 0)), name); err == nil {
		err = out.End()
	}
	f.Bytes, f.Pieces = out.Bytes(), out.Pieces()
	return f, err
}

func parseID(id string) (n image.Name, err error) { return n, n.UnmarshalText([]byte(id)) }

// chunkNames names all pieces of a snapshot.
func (sc SnapshotClient) chunkNames(ctx context.Context, d *message.Directory, id string) (n image.Name, all image.Names, err error) {
	s, err := sc.FindSnapshot(ctx, id)
	if err == nil {
		n, err = parseID(s.ID)
	}
	if err != nil {
		return n, nil, err
	}
	if all, err = image.AllNames(NewChunkReader(ctx, sc, sc.sourceNodes(d, 0)), n); err != nil {
		return n, nil, fmt.Errorf("read snapshot %.8s: %w", s.ID, err)
	}
	return n, all, nil
}

// sourceNodes are the nodes that may have a company's part of a snapshot, the likeliest first.
func (sc SnapshotClient) sourceNodes(d *message.Directory, id message.CompanyID) []message.NodeID {
	all := ring.Keepers(d, id)
	for _, n := range d.From(sc.backend.Home()) {
		if !slices.Contains(all, n.ID) {
			all = append(all, n.ID)
		}
	}
	return all
}

// progressCounter tells how much has passed.
type progressCounter struct {
	io.Writer
	io.Reader
	report   func(string)
	total    uint64
	reported uint64
}

const progressBytes = 4 << 20

func (r *progressCounter) count(n int) {
	if r.total += uint64(n); r.report != nil && r.total-r.reported >= progressBytes {
		r.reported = r.total
		r.report(message.RoughSize(r.total))
	}
}

func (r *progressCounter) Write(p []byte) (int, error) {
	n, err := r.Writer.Write(p)
	r.count(n)
	return n, err
}

func (r *progressCounter) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count(n)
	return n, err
}

// LoadSnapshot reads a file that SaveSnapshot wrote, here or in another cluster, and puts the snapshot on this cluster's list. It
// returns when a majority of the owners of each company has it. progress is told how far it is, and then what it waits for; it may
// be nil.
func (sc SnapshotClient) LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (f File, err error) {
	d, err := sc.backend.Decided(ctx)
	if err != nil {
		return f, err
	}
	if err := directory.CanSnap(d); err != nil {
		return f, err
	}
	if len(d.Snapshots) >= message.MaxSnapshots && sc.backend.Key() == nil { // a repetition may find its own snapshot on the full list
		return f, message.Errorf(message.OutOfMemory, "the cluster has %d snapshots, as many as it can; remove one with snap rm ID", len(d.Snapshots))
	}
	u, err := sc.newUploader(ctx)
	if err != nil {
		return f, err
	}
	defer u.close()
	file, err := past.ReadFile(&progressCounter{Reader: r, report: progress}, func(base *image.Name) error {
		if base == nil || slices.ContainsFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == base.String() }) {
			return nil
		}
		return message.Errorf(message.Missing, "the file has only what changed since snapshot %.8s, which this cluster does not have; load that one first", base)
	}, u.put)
	if err == nil {
		err = u.flush()
	}
	if err != nil {
		return f, err
	}
	f.ID, f.Bytes, f.Pieces = file.ID.String(), file.Bytes, file.Pieces
	if file.Base != nil {
		f.Since = file.Base.String()
	}
	// The caller has not seen the file, so its id cannot tell two files apart.
	return idempotency.Decide(ctx, idempotency.Subkey(sc.backend, f.ID), message.KEEP,
		func(b Backend) (File, error) { return New(b).commitImport(ctx, d, u, file, f, progress) },
		func(b Backend, data []byte) (File, error) {
			sc := New(b)
			if err := json.Unmarshal(data, &f.Snapshot); err != nil {
				return f, err
			}
			if _, err := sc.FindSnapshot(ctx, f.ID); message.CodeOf(err) == message.Missing { // removed since
				return f, nil
			}
			return f, sc.awaitReplication(ctx, f.ID, file.Record.Companies, progress)
		})
}

// commitImport puts a snapshot on the list whose pieces l has stored.
func (sc SnapshotClient) commitImport(ctx context.Context, d *message.Directory, u *uploader, file past.File, f File, progress func(string)) (File, error) {
	if i := slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == f.ID }); i >= 0 {
		f.Snapshot, f.Known = d.Snapshots[i], true
		return f, nil
	}
	if err := u.storeManifest(past.Piece(file.Record, file.Images)); err != nil {
		return f, err
	}
	f.TakenMS, f.Note, f.Companies, f.Added = file.Record.TakenMS, file.Record.Note, len(file.Images), u.added
	f.Incomplete = file.Record.LacksCompanies()
	for _, n := range file.Images {
		im, is := file.Parts[n]
		if !is { // the file left it out
			got, err := NewChunkReader(ctx, sc, []message.NodeID{u.node}).Get([]image.Name{n})
			if err == nil {
				im, err = company.ParseImage(got[0])
			}
			if err != nil {
				return f, err
			}
		}
		f.Allocations, f.Size = f.Allocations+im.Allocations, f.Size+im.Size
	}
	if err := rpc.Change(ctx, sc.backend, message.KEEP, f.Snapshot); err != nil {
		return f, fmt.Errorf("put the snapshot on the list: %w", err)
	}
	return f, sc.awaitReplication(ctx, f.ID, file.Record.Companies, progress)
}

// uploader sends pieces to a node, a message at a time. While that writes them, the next ones are read.
type uploader struct {
	sc    SnapshotClient
	ctx   context.Context //nolint:containedctx // it lives for one call
	node  message.NodeID
	token uint64

	batch    []byte // pieces that are not sent yet
	batched  uint64 // of them
	sent     uint64 // pieces before them
	added    uint64
	inFlight chan error // the answer that is awaited; nil: none

	quit chan struct{}
	wg   sync.WaitGroup // of alive
}

// newUploader finds a node that answers: the one that the client is on, if it does.
func (sc SnapshotClient) newUploader(ctx context.Context) (*uploader, error) {
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("draw the number of a snapshot: %w", err)
	}
	u := &uploader{sc: sc, ctx: ctx, token: binary.LittleEndian.Uint64(random[:]) | 1, quit: make(chan struct{})}
	last := error(message.Errorf(message.Unavailable, "no node answers"))
	for _, n := range sc.backend.Directory().From(sc.backend.Home()) {
		u.node = n.ID
		_, err := u.request(ctx, uploadChunks, nil, 0, rpc.StatusTimeout)
		if err == nil {
			u.wg.Go(u.keepAlive)
			return u, nil
		}
		if last = err; ctx.Err() != nil {
			break
		}
	}
	return nil, last
}

// keepAlive tells the node now and then that more will come: who writes into a pipe may take long.
func (u *uploader) keepAlive() {
	tick := time.NewTicker(keepAliveInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			_, _ = u.request(u.ctx, uploadChunks, nil, 1, rpc.StatusTimeout)
		case <-u.ctx.Done():
			return
		case <-u.quit:
			return
		}
	}
}

// What a STORE with pieces of a file has as its value.
const (
	uploadChunks  = 1
	uploadDiscard = 2
)

// request sends a STORE of pieces.
func (u *uploader) request(ctx context.Context, what uint64, data []byte, before uint64, timeout time.Duration) (added uint64, err error) {
	m := message.New(message.STORE)
	m.Value, m.Token, m.Size, m.Data = what, u.token, before, data
	a, err := u.sc.backend.Call(ctx, u.node, m, timeout)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return 0, err
	}
	return a.Value, nil
}

func (u *uploader) put(_ image.Name, p image.Piece) error {
	if len(u.batch)+image.Encoded(p) > message.MaxData {
		if err := u.send(); err != nil {
			return err
		}
	}
	if u.batch == nil {
		u.batch = make([]byte, 0, message.MaxData)
	}
	u.batch = image.AppendPiece(u.batch, p)
	u.batched++
	return nil
}

// send sends what has come together, when the message before it was answered.
func (u *uploader) send() error {
	if err := u.wait(); err != nil || u.batched == 0 {
		return err
	}
	data, before := u.batch, u.sent
	result := make(chan error, 1)
	go func() { // ends with ctx
		added, err := u.request(u.ctx, uploadChunks, data, before, uploadTimeout)
		u.added = added // under orders the two
		result <- err
	}()
	u.batch, u.batched, u.sent, u.inFlight = nil, 0, before+u.batched, result
	return nil
}

// wait waits for the answer to the last message.
func (u *uploader) wait() error {
	if u.inFlight == nil {
		return nil
	}
	err := <-u.inFlight
	u.inFlight = nil
	if errors.Is(err, rpc.ErrSilent) {
		err = message.Errorf(message.Unavailable, "node %s takes no more pieces; nothing was kept, load the file again", u.node)
	}
	return err
}

func (u *uploader) flush() error {
	if err := u.send(); err != nil {
		return err
	}
	return u.wait()
}

// storeManifest has the node keep the snapshot.
func (u *uploader) storeManifest(p image.Piece) error {
	m := message.New(message.STORE)
	m.Token, m.Data = u.token, p.Body
	a, err := u.sc.backend.Call(u.ctx, u.node, m, storeTimeout)
	if err == nil {
		err = a.Err()
	}
	return err
}

// close has the node forget what belongs to no snapshot, also where ctx is over.
func (u *uploader) close() {
	_ = u.wait()
	close(u.quit)
	u.wg.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), rpc.StatusTimeout)
	defer cancel()
	_, _ = u.request(ctx, uploadDiscard, nil, 0, rpc.StatusTimeout) // it forgets by itself otherwise
}

// countCopies counts the nodes that have what they should of a snapshot, for each company.
func (sc SnapshotClient) countCopies(ctx context.Context, d *message.Directory, id string) map[message.CompanyID]int {
	have := map[message.CompanyID]int{}
	var mu sync.Mutex // guards have
	var wg sync.WaitGroup
	for _, n := range d.Present() {
		wg.Go(func() {
			m := message.New(message.KEPT)
			m.Data = []byte(id)
			a, err := sc.backend.Call(ctx, n.ID, m, rpc.StatusTimeout)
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

// awaitReplication waits until a majority of those who keep each company has its part of a snapshot.
func (sc SnapshotClient) awaitReplication(ctx context.Context, id string, companies []message.CompanyID, progress func(string)) error {
	tick := time.NewTicker(replicationPoll)
	defer tick.Stop()
	for {
		d := sc.backend.Directory()
		have := sc.countCopies(ctx, d, id)
		pending := ""
		for _, c := range companies {
			if all := ring.Keepers(d, c); 2*have[c] <= len(all) {
				pending = fmt.Sprintf("company %s is on %d of nodes %s", c, have[c], rpc.NodeList(all))
				break
			}
		}
		if pending == "" {
			return nil
		}
		if progress != nil {
			progress(pending)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return message.Errorf(message.CodeOf(ctx.Err()), "snapshot %.8s is on the list, but not yet on the disks of most owners: %s; the nodes go on copying it", id, pending)
		}
	}
}
