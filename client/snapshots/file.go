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

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file exports a snapshot to a file, and imports one. An export copies the chunks from the nodes, and the manifest last. An
// import has these steps:
//
//  1. LoadSnapshot reads the file, and an uploader sends its chunks to a single node.
//  2. commitImport stores the manifest on that node, and lists the snapshot in the directory (KEEP), which is the commit point.
//  3. The other nodes fetch their parts by themselves. awaitReplication waits until a majority has each part.

// File describes a snapshot that was exported to a file or imported from one.
type File struct {
	message.Snapshot
	Since  string `json:"since,omitempty"` // the base snapshot of an incremental file
	Bytes  uint64 `json:"bytes"`           // size of the file
	Pieces int    `json:"pieces"`          // the number of chunks in the file
	Known  bool   `json:"known,omitempty"` // the cluster already had the snapshot
	// HasRegisters is false if the snapshot was taken without the registers, so that restoring it leaves them alone.
	HasRegisters bool `json:"has_registers,omitempty"`
	// TableCount is set only by an import.
	message.TableCount
}

const (
	keepAliveInterval = 30 * time.Second       // how often the node is told that the upload continues
	replicationPoll   = 100 * time.Millisecond // how often an import checks which nodes have the snapshot
)

// SaveSnapshot exports a snapshot to w. LoadSnapshot imports it into this cluster or another one. If since is not empty, the
// file is incremental: it omits the chunks of that snapshot, and cannot be imported without it. Both IDs may be prefixes.
// progress may be nil. After an error, the output is unusable.
func (sc SnapshotClient) SaveSnapshot(
	ctx context.Context,
	w io.Writer,
	id, since string,
	progress func(string),
) (f File, err error) {
	f.Snapshot, err = sc.FindSnapshot(ctx, id)
	if err != nil {
		return f, err
	}
	name, err := parseID(f.ID)
	if err != nil {
		return f, err
	}

	// Silence the progress reports of the chunk readers, because the bytes written to w are a better measure.
	ctx = wait.WithProgress(ctx, func(string, ...any) {})
	d := sc.rpc.Directory()
	var base image.Name
	var known image.Names // the chunks of base, which the file omits
	if since != "" {
		base, known, err = sc.chunkNames(ctx, d, since)
		if err != nil {
			return f, err
		}
		f.Since = base.String()
		if base == name {
			return f, message.Errorf(message.InvalidArgument, "an incremental file of snapshot %.8s since %.8s would be empty; choose an earlier snapshot as the base", f.ID, f.Since)
		}
	}

	// Copy the chunks of each part from the nodes that should have it.
	out := image.NewFileWriter(&progressCounter{Writer: w, report: progress}, base, known)
	p, err := past.Open(NewChunkReader(ctx, sc, sc.sourceNodes(d, 0)), name)
	if err != nil {
		return f, fmt.Errorf("read snapshot %.8s: %w", f.ID, err)
	}
	for company, part := range p.Parts() {
		chunks := NewChunkReader(ctx, sc, sc.sourceNodes(d, company))
		if err := image.Copy(out, chunks, part); err != nil {
			return f, fmt.Errorf("save %s of snapshot %.8s: %w", past.PartName(company), f.ID, err)
		}
	}

	// Last comes the manifest itself.
	err = image.Copy(out, NewChunkReader(ctx, sc, sc.sourceNodes(d, 0)), name)
	if err == nil {
		err = out.End()
	}
	f.Bytes = out.Bytes()
	f.Pieces = out.Pieces()
	f.HasRegisters = p.Record.Registers != nil
	return f, err
}

// parseID converts a snapshot's ID to the name of its manifest.
func parseID(id string) (n image.Name, err error) {
	err = n.UnmarshalText([]byte(id))
	return n, err
}

// chunkNames returns the name of a snapshot and the names of all its chunks.
func (sc SnapshotClient) chunkNames(
	ctx context.Context,
	d *message.Directory,
	id string,
) (n image.Name, all image.Names, err error) {
	s, err := sc.FindSnapshot(ctx, id)
	if err == nil {
		n, err = parseID(s.ID)
	}
	if err != nil {
		return n, nil, err
	}
	all, err = image.AllNames(NewChunkReader(ctx, sc, sc.sourceNodes(d, 0)), n)
	if err != nil {
		return n, nil, fmt.Errorf("read snapshot %.8s: %w", s.ID, err)
	}
	return n, all, nil
}

// sourceNodes returns the nodes that may have a company's part of a snapshot, the most likely first. Callers pass company 0 for
// the manifest.
func (sc SnapshotClient) sourceNodes(d *message.Directory, id message.CompanyID) []message.NodeID {
	all := ring.SnapshotNodes(d, id)
	for _, n := range d.From(sc.rpc.Home()) { // all nodes, starting with the user's
		if !slices.Contains(all, n.ID) {
			all = append(all, n.ID)
		}
	}
	return all
}

// progressCounter reports how many bytes have been read or written.
type progressCounter struct {
	io.Writer
	io.Reader
	report   func(string)
	total    uint64
	reported uint64
}

// progressBytes is the number of bytes between two progress reports.
const progressBytes = 4 << 20

func (r *progressCounter) count(n int) {
	r.total += uint64(n)
	if r.report != nil && r.total-r.reported >= progressBytes {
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

// LoadSnapshot imports a file that SaveSnapshot wrote, in this cluster or another one, and puts the snapshot at the end of the
// cluster's list, even if it was listed before. It returns when a majority of each company's owners has it. progress, which may
// be nil, receives the amount read and then what the import is waiting for.
func (sc SnapshotClient) LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (f File, err error) {
	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return f, err
	}
	// Refuse a full list before the upload. A request with an idempotency key goes on, because it may be a retry whose own
	// snapshot has filled the list.
	if len(d.Snapshots) >= message.MaxSnapshots && sc.rpc.Key() == nil {
		return f, message.Errorf(message.OutOfMemory, "the cluster has reached the limit of %d snapshots; remove one with `snap rm ID`", len(d.Snapshots))
	}

	// Upload the file's chunks to one node, preferably the user's. The other nodes fetch them once the snapshot is listed.
	var nodes []message.NodeID
	for _, n := range d.From(sc.rpc.Home()) {
		nodes = append(nodes, n.ID)
	}
	u, err := sc.newUploader(ctx, nodes)
	if err != nil {
		return f, err
	}
	defer u.close()

	// ReadFile calls checkBase with the file's base snapshot, which is nil unless the file is incremental, and u.put with each
	// chunk.
	checkBase := func(base *image.Name) error {
		if base == nil || isListed(d.Snapshots, base.String()) {
			return nil
		}
		return message.Errorf(message.Missing, "the file is incremental and requires snapshot %.8s, which this cluster does not have; load that snapshot first", base)
	}
	file, err := past.ReadFile(&progressCounter{Reader: r, report: progress}, checkBase, u.put)
	if err == nil {
		err = u.flush()
	}
	if err != nil {
		return f, err
	}

	f.ID = file.ID.String()
	f.Bytes = file.Bytes
	f.Pieces = file.Pieces
	f.HasRegisters = file.Record.Registers != nil
	f.TableCount = message.CountTables(file.Record.Tables)
	if file.Base != nil {
		f.Since = file.Base.String()
	}

	// Decide calls run, unless an earlier attempt under the same idempotency key has listed the snapshot. It then calls resume with
	// the entry that was listed, and only the wait for the copies remains.
	run := func(cl *rpc.Client) (File, error) { return Derive(sc, cl).commitImport(ctx, u, file, f, progress) }
	resume := func(cl *rpc.Client, data []byte) (File, error) {
		sc := Derive(sc, cl)
		if err := json.Unmarshal(data, &f.Snapshot); err != nil {
			return f, err
		}
		if _, err := sc.FindSnapshot(ctx, f.ID); message.CodeOf(err) == message.Missing { // removed since
			return f, nil
		}
		return f, sc.awaitReplication(ctx, file, progress)
	}
	// Derive the idempotency key from the snapshot's ID too. The caller has not read the file, so it may use one key for two
	// files.
	return idempotency.Decide(ctx, sc.rpc.Subkey(f.ID), message.KEEP, run, resume)
}

// isListed reports whether one of the snapshots has this ID.
func isListed(all []message.Snapshot, id string) bool {
	return slices.ContainsFunc(all, func(s message.Snapshot) bool { return s.ID == id })
}

// commitImport makes a snapshot the last in the directory's list, after u has uploaded its chunks. It also stores a snapshot that
// is already listed, because that one may have lost its copies, or be removed meanwhile. file is what was read from the file,
// and f is the result for the caller, which commitImport completes.
func (sc SnapshotClient) commitImport(
	ctx context.Context,
	u *uploader,
	file past.File,
	f File,
	progress func(string),
) (File, error) {
	d, err := sc.rpc.Decided(ctx) // the upload may have taken long
	if err != nil {
		return f, err
	}
	// Note whether the snapshot is listed already (findErr is nil). If so, the result describes that entry.
	listed, findErr := message.FindSnapshot(d.Snapshots, f.ID)

	if err := u.storeManifest(past.Piece(file.Record, file.Images)); err != nil {
		return f, err
	}

	// Complete the snapshot's entry for the list. file.Images has the name of each company's image, and file.Parts has the root
	// chunks that were in the file.
	f.TakenMS = file.Record.TakenMS
	f.Note = file.Record.Note
	f.Companies = len(file.Images)
	f.Added = u.added
	f.Incomplete = file.Record.LacksCompanies()
	f.Registers = file.Record.RegisterCount()
	for _, n := range file.Images {
		im, inFile := file.Parts[n]
		if !inFile { // an incremental file omits an unchanged image, so read its root from the node
			got, err := NewChunkReader(ctx, sc, []message.NodeID{u.node}).Get([]image.Name{n})
			if err == nil {
				im, err = company.ParseSnapshotRoot(got[0])
			}
			if err != nil {
				return f, err
			}
		}
		f.Allocations += im.Allocations
		f.Size += im.Size
	}

	if err := sc.addToList(ctx, message.KEEP, f.Snapshot); err != nil {
		return f, fmt.Errorf("register the snapshot in the directory: %w", err)
	}
	if findErr == nil { // it was listed before
		f.Snapshot = listed
		f.Known = true
	}
	return f, sc.awaitReplication(ctx, file, progress)
}

// uploader sends chunks to one node, with one message in flight. The next batch is read while the node writes the previous
// one. Every message of an upload is a STORE with its token, and has one of these steps:
//
//	StoreChunks, no chunks sent before   opens the upload (newUploader)
//	StoreChunks with data                adds a batch (send)
//	StoreChunks without data             keeps the upload from expiring (keepAlive)
//	StoreManifest                        makes the node retain the snapshot's chunks (storeManifest)
//	StoreDiscard                         ends the upload, and discards all other chunks (close)
type uploader struct {
	sc    SnapshotClient
	ctx   context.Context //nolint:containedctx // it lives for one call
	node  message.NodeID
	token uint64   // identifies the upload in all its requests
	mon   *monitor // a request may take long, because the node fetches the chunks that the file omits

	batch    []byte     // encoded chunks that have not been sent
	batched  uint64     // number of chunks in batch
	sent     uint64     // number of chunks sent before batch
	added    uint64     // bytes that the upload has added to the node's store, as of its last reply
	inFlight chan error // receives the outcome of the message in flight; nil if there is none

	quit chan struct{}  // stops keepAlive
	wg   sync.WaitGroup // waits for keepAlive
}

// newUploader starts an upload to the first of nodes that answers.
func (sc SnapshotClient) newUploader(ctx context.Context, nodes []message.NodeID) (*uploader, error) {
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("generate snapshot token: %w", err)
	}
	token := binary.LittleEndian.Uint64(random[:]) | 1 // never 0
	u := &uploader{sc: sc, ctx: ctx, token: token, quit: make(chan struct{})}

	last := error(message.Errorf(message.Unavailable, "no node is reachable"))
	for _, u.node = range nodes {
		_, err := sc.rpc.Call(ctx, u.node, message.New(message.TEST), rpc.StatusTimeout) // a ping, to skip a dead node quickly
		if err == nil {
			// An empty batch with no chunks before it opens the upload. That may take long if the node has to create its store.
			err = u.notify(ctx, message.StoreChunks, 0, stallTimeout)
		}
		if err == nil {
			u.mon = sc.monitor(ctx, []message.Node{{ID: u.node}}, task{id: noSnapshot})
			u.wg.Go(u.keepAlive)
			return u, nil
		}
		last = err
		if ctx.Err() != nil {
			break
		}
	}
	return nil, last
}

// keepAlive periodically tells the node that the upload continues, because the input may be a slow pipe.
func (u *uploader) keepAlive() {
	tick := time.NewTicker(keepAliveInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			// The 1 is the count of chunks sent before. Any count will do but 0, which would open a new upload.
			_ = u.notify(u.ctx, message.StoreChunks, 1, rpc.StatusTimeout)
		case <-u.ctx.Done():
			return
		case <-u.quit:
			return
		}
	}
}

// request returns one STORE of the upload. before is the number of chunks that were sent before it.
func (u *uploader) request(step uint64, data []byte, before uint64) *message.Message {
	m := message.New(message.STORE)
	m.Data = data
	message.Set(m, message.StoreRequest{Step: step, Token: u.token, Sent: before})
	return m
}

// notify sends a STORE without data.
func (u *uploader) notify(ctx context.Context, step, before uint64, limit time.Duration) error {
	a, err := u.sc.rpc.Call(ctx, u.node, u.request(step, nil, before), limit)
	if err != nil {
		return err
	}
	return a.Err()
}

// put adds a chunk to the batch. If the batch is full, it sends that first.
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

// send waits for the reply to the previous message, and then sends the batch without waiting.
func (u *uploader) send() error {
	if err := u.wait(); err != nil || u.batched == 0 {
		return err
	}

	data := u.batch
	before := u.sent
	result := make(chan error, 1)
	go func() { // ends with ctx
		a, err := u.mon.call(u.ctx, u.node, u.request(message.StoreChunks, data, before))
		if err == nil {
			u.added = a.Value // no lock is needed, because it is read only after wait has received the result
		}
		result <- err
	}()

	u.inFlight = result
	u.sent = before + u.batched
	u.batch = nil
	u.batched = 0
	return nil
}

// wait waits for the reply to the message in flight.
func (u *uploader) wait() error {
	if u.inFlight == nil {
		return nil
	}
	err := <-u.inFlight
	u.inFlight = nil
	if errors.Is(err, rpc.ErrSilent) || err == errStalled { //nolint:errorlint // errors.Is would compare only the code
		err = message.Errorf(message.Unavailable, "node %s stopped responding during the upload; nothing was changed; try again", u.node)
	}
	return err
}

// flush sends the last batch, and waits for its reply.
func (u *uploader) flush() error {
	if err := u.send(); err != nil {
		return err
	}
	return u.wait()
}

// storeManifest stores the snapshot's manifest on the node, which then retains the uploaded chunks.
func (u *uploader) storeManifest(p image.Piece) error {
	_, err := u.mon.call(u.ctx, u.node, u.request(message.StoreManifest, p.Body, 0))
	return err
}

// close tells the node to discard uploaded chunks that belong to no snapshot, even if ctx has ended.
func (u *uploader) close() {
	_ = u.wait()
	close(u.quit)
	u.wg.Wait()
	u.mon.stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), rpc.StatusTimeout)
	defer cancel()
	_ = u.notify(ctx, message.StoreDiscard, 0, rpc.StatusTimeout) // on failure, the upload expires
}

// pendingPart describes the first part of a snapshot that no majority of its nodes stores, or returns "". blocked means that too
// few of those nodes have answered. copies is indexed by node, and has nil for a node that has not answered.
func pendingPart(d *message.Directory, parts []message.CompanyID, copies []*message.Copy) (text string, blocked bool) {
	for _, c := range parts {
		all := ring.SnapshotNodes(d, c)
		answered := 0
		have := 0
		for _, n := range all {
			if copies[n] == nil {
				continue
			}
			answered++
			if slices.Contains(copies[n].Companies, c) {
				have++
			}
		}
		if 2*have <= len(all) {
			text = fmt.Sprintf("copying %s to nodes %s, %d done", past.PartName(c), rpc.NodeList(all), have)
			return text, 2*answered <= len(all)
		}
	}
	return "", false
}

// awaitReplication waits until each company's part of a snapshot is on a majority of the nodes that should store it.
func (sc SnapshotClient) awaitReplication(ctx context.Context, file past.File, progress func(string)) error {
	id := file.ID.String()
	parts, _ := past.Parts(file.Record, file.Images)
	mon := sc.monitor(ctx, sc.rpc.Directory().Present(), task{id: id})
	defer mon.stop()
	advancing, cancel := mon.whileAdvancing(ctx, message.NoNode) // ends when no node has made progress for stallTimeout
	defer cancel()

	// The step timeout limits only the time in which too few owners answer, so it restarts whenever enough of them do.
	step, endStep := wait.Step(ctx)
	defer func() { endStep() }() // in a closure, because the loop replaces endStep

	for {
		d := sc.rpc.Directory()
		pending, blocked := pendingPart(d, parts, sc.copiesOf(ctx, d, id))
		if pending == "" {
			return nil
		}
		if progress != nil {
			progress(pending + mon.soFar())
		}
		if !blocked {
			endStep()
			step, endStep = wait.Step(ctx)
		}

		outcome := fmt.Sprintf("snapshot %.8s was loaded, but is not yet stored by a majority of owners: %s; copying continues in the background", id, pending)
		stalled := !wait.Sleep(advancing, replicationPoll)
		switch {
		case ctx.Err() != nil:
			return rpc.Expired(ctx, "waiting for copies", outcome)
		case stalled:
			return message.Errorf(message.Timeout, "no node has made progress for %v: %s", stallTimeout, outcome)
		case blocked && step.Err() != nil:
			return message.Errorf(message.Timeout, "too few owners are reachable: %s; run `status` for advice", outcome)
		}
	}
}
