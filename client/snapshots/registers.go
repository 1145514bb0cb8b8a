package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file puts the registers into a snapshot, and writes them back in a restore. They have no log, so neither is atomic.
//
// Each value of a register has a tag, which begins with a timestamp, and a replica keeps the value with the greatest tag. A
// restore must therefore write the old values under tags that exceed all present ones. It reads all registers for the undo
// snapshot anyway (prepareRegisters), and puts a timestamp far above theirs into its plan (Restore.RegisterTS). Once the plan is
// committed, RestoreRegisters writes the values with that timestamp.

// Registers stands for the registers among the companies that SnapWithout omits.
const Registers message.CompanyID = math.MaxUint32

// UnusedRegisters ends the note of a snapshot that left out the registers although the caller did not ask for that.
const UnusedRegisters = "(without registers: no quorum, and no known write)"

const (
	registersInFlight = 32               // concurrent reads or writes, of up to 1 MiB each
	registerTimeout   = 10 * time.Second // for one of them: without a quorum, it would wait as long as its context lasts
	maxUploadAttempts = 50               // while all nodes are busy with other uploads
	uploadRetry       = 200 * time.Millisecond

	// restoreLead is how far the timestamp of restored registers is ahead of the greatest one that was read before the restore.
	// The restored values must have the greatest tags. Each write raises a timestamp only by 1, so this lead also exceeds the
	// writes since that read, and unfinished writes on replicas that were not read.
	restoreLead = 1_000_000_000
)

// capturedRegisters are the registers of a snapshot that is being taken. The zero value has none.
type capturedRegisters struct {
	set    *message.RegisterSet // their description for the manifest; nil if there are none
	upload *uploader            // keeps the chunks on one node until that node has the manifest
	maxTS  uint64               // the greatest timestamp of their tags
	unused bool                 // they have no quorum, but neither the directory nor a reachable node knows of any written register
}

func (c capturedRegisters) close() {
	if c.upload != nil {
		c.upload.close()
	}
}

// captureRegisters reads every register and uploads the values to one node, from which the other owners of the directory
// fetch them. The caller must close the result.
func (sc SnapshotClient) captureRegisters(ctx context.Context) (c capturedRegisters, err error) {
	deciding, cancel := sc.freezeContext(ctx) // nothing is frozen yet, but this read has the same time limit as a freeze
	defer cancel()
	d, err := sc.backend.Decided(deciding)
	if err != nil {
		return c, explainFreezeTimeout(ctx, err, sc.freezeSlack())
	}

	addresses, err := sc.backend.RegisterAddresses(ctx)
	if err != nil || len(addresses) == 0 { // without an error, there are simply no registers to capture
		// If the list has no quorum and no register is known to be written, the caller may go on without the registers.
		c.unused = message.CodeOf(err) == message.Unavailable && len(addresses) == 0 && d.RegistersUnused()
		return c, unreadable(err)
	}

	nodes := ring.SnapshotNodes(d, message.RegisterPart)
	if i := slices.Index(nodes, sc.backend.Home()); i > 0 { // prefer the user's node
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}

	// Try each node in turn. If all have failed and one of them was only busy, pause and try them again.
	for try := 1; ; try++ {
		busy := false
		for _, n := range nodes { // one may be down, or have a full disk
			c, err = sc.uploadRegisters(ctx, n, addresses)
			if err == nil || ctx.Err() != nil {
				return c, err
			}
			if message.CodeOf(err) == message.Forbidden || errors.As(err, new(unreadableRegisters)) { // another node would not help
				return c, err
			}
			busy = busy || message.CodeOf(err) == message.Busy
		}
		if !busy || try == maxUploadAttempts || !wait.Sleep(ctx, uploadRetry) {
			return c, fmt.Errorf("none of nodes %s stored the registers: %w", rpc.NodeList(nodes), err)
		}
	}
}

// unreadableRegisters is a failure to read the registers, as opposed to one to store them.
type unreadableRegisters struct{ error }

func (e unreadableRegisters) Unwrap() error { return e.error }

// unreadable wraps err, unless it is nil, in an unreadableRegisters.
func unreadable(err error) error {
	if err == nil {
		return nil
	}
	return unreadableRegisters{fmt.Errorf("read the registers: %w", err)}
}

// uploadRegisters is one attempt of captureRegisters, with one node.
func (sc SnapshotClient) uploadRegisters(
	ctx context.Context,
	node message.NodeID,
	addresses []uint64,
) (c capturedRegisters, err error) {
	u, err := sc.newUploader(ctx, []message.NodeID{node})
	if err != nil {
		return c, err
	}
	defer func() {
		if err != nil {
			u.close()
			c = capturedRegisters{}
		}
	}()

	c.upload = u
	out := past.NewRegisterWriter(u) // packs the registers into chunks, and passes those to the uploader
	for batch := range slices.Chunk(addresses, registersInFlight) {
		values := make([][]byte, len(batch))
		tags := make([]message.Tag, len(batch))
		err := eachRegister(ctx, len(batch), func(ctx context.Context, i int) (err error) {
			values[i], tags[i], err = sc.backend.ReadQuorum(ctx, batch[i])
			if message.CodeOf(err) == message.NotWritten {
				return nil // its first write has not reached a quorum
			}
			return err
		})
		if err != nil {
			return c, unreadable(err)
		}
		for i, tag := range tags {
			if tag.IsZero() { // the register has no value
				continue
			}
			c.maxTS = max(c.maxTS, tag.TS)
			if err := out.Add(past.Register{Address: batch[i], Value: values[i]}); err != nil {
				return c, err
			}
		}
	}

	c.set, err = out.End()
	if err != nil {
		return c, err
	}
	return c, u.flush()
}

// eachRegister runs n register operations in parallel, and returns the error of the first that failed.
func eachRegister(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = do(ctx, i) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// Put and Have make an uploader an image.Sink. The node discards the chunks that it already has.
func (u *uploader) Put(n image.Name, p image.Piece) error { return u.put(n, p) }
func (u *uploader) Have(image.Name) (bool, error)         { return false, nil }

// prepareRegisters does what must succeed before a restore of a snapshot with registers changes anything. It checks that they
// are intact and fit, and captures the current ones for the undo snapshot. The caller must close the result.
func (sc SnapshotClient) prepareRegisters(
	ctx context.Context,
	d *message.Directory,
	heap *past.Heap,
) (c capturedRegisters, err error) {
	if heap.Record.Registers == nil {
		return c, nil
	}

	for r, err := range heap.Registers() {
		if err != nil {
			return c, err
		}
		if d.Settings.Signed && len(r.Value) > message.MaxSigned {
			return c, message.Errorf(message.InvalidArgument, "register %d of the snapshot is %s, but the limit for signed registers is %s; nothing was changed; restore it in a cluster without signed registers",
				r.Address, message.SizeText(uint64(len(r.Value))), message.SizeText(message.MaxSigned))
		}
	}

	c, err = sc.captureRegisters(ctx)
	if err != nil {
		return c, fmt.Errorf("%w; the restore has changed nothing", err)
	}
	if d.Restoring != nil { // the writes of that restore may still arrive
		c.maxTS = max(c.maxTS, d.Restoring.RegisterTS)
	}
	if c.maxTS > math.MaxUint64-2*restoreLead { // the restored timestamp could overflow
		c.close()
		return capturedRegisters{}, message.Errorf(message.Unsupported, "a register has reached the maximum timestamp, so it cannot be overwritten; nothing was changed; restore the snapshot in a new cluster")
	}
	return c, nil
}

// RestoreRegisters writes the registers of a restore that the directory has committed. Their tags follow from the plan, so
// any number of attempts may run, and a late one does not overwrite what was written after the restore.
func RestoreRegisters(ctx context.Context, sc SnapshotClient, plan message.Restore) error {
	if plan.RegisterTS == 0 { // the snapshot has no registers
		return nil
	}
	d := sc.backend.Directory()
	err := sc.writeRegisters(ctx, plan)
	if err == nil {
		err = sc.recordEnd(ctx, plan)
	}
	if err != nil {
		return fmt.Errorf("the heap was restored, but perhaps not all of the registers: %w; %s; to undo, run `snap restore %.8s`",
			err, finishAdvice(d, plan.Undo.Undoes), plan.Undo.ID)
	}
	return nil
}

// finishAdvice says who finishes the interrupted restore of a snapshot's registers.
func finishAdvice(d *message.Directory, id string) string {
	if directory.FinishesRestores(d) {
		return "the nodes will finish restoring the registers"
	}
	return fmt.Sprintf("run `snap restore %.8s` again to restore the registers", id)
}

// writeRegisters writes the registers of the restored snapshot in batches.
func (sc SnapshotClient) writeRegisters(ctx context.Context, plan message.Restore) error {
	undo, err := parseID(plan.Undo.ID)
	if err != nil {
		return err
	}
	heap, err := sc.Past(ctx, plan.Undo.Undoes) // Undoes is the ID of the snapshot that is being restored
	if err != nil {
		return err
	}

	// Every attempt computes the same tags: the plan's timestamp, a writer ID that is taken from the hash of the undo snapshot
	// and so is unique to this restore, and the register's position in the snapshot.
	writer := message.ClientID(undo[:len(message.ClientID{})])
	var batch []past.Register
	written := uint64(0)
	flush := func() error {
		if err := sc.checkLatest(ctx, plan); err != nil {
			return err
		}
		err := eachRegister(ctx, len(batch), func(ctx context.Context, i int) error {
			tag := message.Tag{TS: plan.RegisterTS, Writer: writer, Op: written + uint64(i) + 1}
			return sc.backend.Overwrite(ctx, batch[i].Address, tag, batch[i].Value)
		})
		written += uint64(len(batch))
		batch = batch[:0]
		return err
	}

	for r, err := range heap.Registers() {
		if err != nil {
			return err
		}
		batch = append(batch, r)
		if len(batch) == registersInFlight {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return cmp.Or(flush(), sc.checkLatest(ctx, plan)) // flush checks before its writes, so check again after the last ones
}

// checkLatest fails if the registers are signed and another restore has followed this one. Signed writes cannot choose their tags,
// so those of this restore would overwrite the later one's.
func (sc SnapshotClient) checkLatest(ctx context.Context, plan message.Restore) error {
	if !sc.backend.Directory().Settings.Signed {
		return nil
	}
	d, err := sc.backend.Decided(ctx)
	if err != nil {
		return err
	}
	// Each restore appends its undo snapshot to the list, so look for one after this restore's own.
	own := slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == plan.Undo.ID })
	isUndo := func(s message.Snapshot) bool { return s.Undoes != "" }
	if own >= 0 && slices.ContainsFunc(d.Snapshots[own+1:], isUndo) {
		return message.Errorf(message.TooOld, "another restore has followed, and the registers may have values from both")
	}
	return nil
}
