package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/client/registers"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	core "dmalloc/internal/core/registers"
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
//
// No acknowledged write may fall between those reads and those writes. So the reads pause the writes on their replicas, until the
// plan is committed or can no longer be. The plan's timestamp then becomes Directory.RegisterFloor, which later writes exceed.
//
// It also erases the registers that only the undo snapshot has, by writing a tombstone to them. The two snapshots alone determine
// all these writes. An attempt that listed the current registers instead could run late, and erase one that was first written
// after the restore.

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

// capturedRegisters are the registers of a snapshot that is being taken. The zero value leaves them out.
type capturedRegisters struct {
	set       *message.RegisterSet // their description for the manifest; nil if they are left out
	upload    *uploader            // keeps the chunks on one node until that node has the manifest
	maxTS     uint64               // the greatest timestamp of their tags, and of the tags of erased registers
	addresses []uint64             // of those that have a value, in order
	fence     uint64               // Directory.Fence before they were read; a restore since then has made them outdated
	unused    bool                 // they have no quorum, but neither the directory nor a reachable node knows of any written register
}

func (c capturedRegisters) close() {
	if c.upload != nil {
		c.upload.close()
	}
}

// captureRegisters reads every register and uploads the values to one node, from which the other owners of the directory
// fetch them. The caller must close the result.
//
// planned is nil for an ordinary snapshot. For an undo snapshot, it is the directory for which the restore is planned.
func (sc SnapshotClient) captureRegisters(ctx context.Context, planned *message.Directory) (c capturedRegisters, err error) {
	deciding, cancel := sc.freezeContext(ctx) // nothing is frozen yet, but this read has the same time limit as a freeze
	defer cancel()
	d, err := sc.rpc.Decided(deciding)
	if err != nil {
		return c, explainFreezeTimeout(ctx, err, sc.freezeSlack())
	}

	// An undo snapshot may have half-restored registers, because only another restore can finish them.
	if planned == nil && d.Restoring != nil && !directory.FinishesRestores(d) {
		return c, unreadable(message.Errorf(message.Busy, "the restore of snapshot %.8s has not finished them; "+
			"wait for it, or run `snap restore %.8[1]s` again if it was interrupted", d.Restoring.Undo.Undoes))
	}
	if err := sc.catchUpWithRestore(ctx, d); err != nil {
		return c, unreadable(err)
	}

	var pause uint64
	if planned != nil && directory.PausesRegisters(planned) {
		pause = planned.Epoch
	}
	addresses, err := registers.Addresses(ctx, sc.contents.Registers, pause)
	if err != nil {
		// If the list has no quorum and no register is known to be written, the caller may go on without the registers.
		c.unused = message.CodeOf(err) == message.Unavailable && len(addresses) == 0 && d.RegistersUnused()
		return c, unreadable(err)
	}
	if len(addresses) == 0 && d.Format() < core.FirstErasingFormat { // older nodes would miscount the copies of an empty set
		return c, nil
	}

	nodes := ring.SnapshotNodes(d, message.RegisterPart)
	if i := slices.Index(nodes, sc.rpc.Home()); i > 0 { // prefer the user's node
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}

	// Try each node in turn. If all have failed and one of them was only busy, pause and try them again.
	for try := 1; ; try++ {
		busy := false
		for _, n := range nodes { // one may be down, or have a full disk
			c, err = sc.uploadRegisters(ctx, n, addresses, pause)
			if err == nil || ctx.Err() != nil {
				c.fence = d.Fence()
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

// catchUpWithRestore writes the registers of an unfinished restore, so that they belong to the same state as the heap. Signed
// registers do not allow that. A restore whose snapshots are lost is skipped, because it must not prevent the next one.
func (sc SnapshotClient) catchUpWithRestore(ctx context.Context, d *message.Directory) error {
	if d.Restoring == nil || !directory.FinishesRestores(d) {
		return nil
	}
	err := sc.writeRegisters(ctx, *d.Restoring)
	if code := message.CodeOf(err); code == message.Missing || code == message.Corrupt {
		return nil
	}
	return err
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
	pause uint64,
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
		hasValue := make([]bool, len(batch))
		tags := make([]message.Tag, len(batch))
		err := eachRegister(ctx, len(batch), func(ctx context.Context, i int) error {
			r, err := registers.ReadQuorum(ctx, sc.contents.Registers, batch[i], pause)
			values[i], tags[i] = r.Value, r.Tag
			hasValue[i] = err == nil
			if message.CodeOf(err) == message.NotWritten {
				return nil // it is erased, or its first write has not reached a quorum
			}
			return err
		})
		if err != nil {
			return c, unreadable(err)
		}
		for i, tag := range tags {
			c.maxTS = max(c.maxTS, tag.TS)
			if !hasValue[i] {
				continue
			}
			c.addresses = append(c.addresses, batch[i])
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

	var restored []uint64 // the addresses in the snapshot
	for r, err := range heap.Registers() {
		if err != nil {
			return c, err
		}
		restored = append(restored, r.Address)
		if d.Settings.Signed && len(r.Value) > message.MaxSigned {
			return c, message.Errorf(message.InvalidArgument, "register %d of the snapshot is %s, but the limit for signed registers is %s; nothing was changed; restore it in a cluster without signed registers",
				r.Address, message.SizeText(uint64(len(r.Value))), message.SizeText(message.MaxSigned))
		}
	}

	c, err = sc.captureRegisters(ctx, d)
	if c.unused && len(restored) == 0 { // there is nothing to write or to erase, so no quorum is needed
		return c, nil
	}
	if err != nil {
		return c, fmt.Errorf("%w; the restore has changed nothing", err)
	}
	if err := checkErasable(d, c.addresses, restored); err != nil {
		c.close()
		return capturedRegisters{}, err
	}
	c.maxTS = max(c.maxTS, d.RegisterFloor) // a paused write may be just above it
	if d.Restoring != nil {                 // the writes of that restore may still arrive
		c.maxTS = max(c.maxTS, d.Restoring.RegisterTS)
	}
	if c.maxTS > math.MaxUint64-2*restoreLead { // the restored timestamp could overflow
		c.close()
		return capturedRegisters{}, message.Errorf(message.Unsupported, "a register has reached the maximum timestamp, so it cannot be overwritten; nothing was changed; restore the snapshot in a new cluster")
	}
	return c, nil
}

// checkErasable refuses a restore that must erase a register while nodes of the previous release may run. They would serve the
// tombstone as a value. current and restored are the sorted addresses of the registers before and after the restore.
func checkErasable(d *message.Directory, current, restored []uint64) error {
	if d.Format() >= core.FirstErasingFormat {
		return nil
	}
	for _, address := range current {
		if _, found := slices.BinarySearch(restored, address); !found {
			return message.Errorf(message.Unsupported, "register %d is not in the snapshot, and a cluster of data format %d cannot erase it; "+
				"nothing was changed; finish the rolling upgrade, or run `upgrade`", address, d.Format())
		}
	}
	return nil
}

// RestoreRegisters writes the registers of a restore that the directory has committed. Their tags follow from the plan, so
// any number of attempts may run, and a late one does not overwrite what was written after the restore.
func RestoreRegisters(ctx context.Context, sc SnapshotClient, plan message.Restore) error {
	if plan.RegisterTS == 0 { // there are no registers to restore
		return nil
	}
	d := sc.rpc.Directory()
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

// writeRegisters makes the writes of a restore in batches.
func (sc SnapshotClient) writeRegisters(ctx context.Context, plan message.Restore) error {
	undo, err := parseID(plan.Undo.ID)
	if err != nil {
		return err
	}
	heap, err := sc.Past(ctx, plan.Undo.Undoes) // Undoes is the ID of the snapshot that is being restored
	if err != nil {
		return err
	}
	before, err := sc.openUndo(ctx, plan)
	if err != nil {
		return err
	}

	// Every attempt computes the same tags: the plan's timestamp, a writer ID that is taken from the hash of the undo snapshot
	// and so is unique to this restore, and the position of the write in the sequence.
	writer := message.ClientID(undo[:len(message.ClientID{})])
	var batch []past.Register
	written := uint64(0)
	flush := func() error {
		if err := sc.checkLatest(ctx, plan); err != nil {
			return err
		}
		err := eachRegister(ctx, len(batch), func(ctx context.Context, i int) error {
			tag := message.Tag{TS: plan.RegisterTS, Writer: writer, Op: written + uint64(i) + 1}
			return registers.Overwrite(ctx, sc.contents.Registers, batch[i].Address, tag, batch[i].Value)
		})
		written += uint64(len(batch))
		batch = batch[:0]
		return err
	}

	for r, err := range restoreWrites(heap, before) {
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

// openUndo opens the undo snapshot of a restore, which determines the registers to erase. It returns nil if none can be erased.
// Only a client of the previous release causes that, by restoring in format 9 or by removing the undo snapshot too early.
func (sc SnapshotClient) openUndo(ctx context.Context, plan message.Restore) (*past.Heap, error) {
	d, err := sc.rpc.Decided(ctx)
	if err != nil || d.Format() < core.FirstErasingFormat || !isListed(d.Snapshots, plan.Undo.ID) {
		return nil, err
	}
	return sc.Past(ctx, plan.Undo.ID)
}

// restoreWrites lists the registers of the restored snapshot, and then a tombstone for each that only the undo snapshot has. undo
// may be nil.
func restoreWrites(restored, undo *past.Heap) iter.Seq2[past.Register, error] {
	return func(yield func(past.Register, error) bool) {
		for r, err := range restored.Registers() {
			if !yield(r, err) {
				return
			}
		}
		if undo == nil {
			return
		}
		for address, err := range undo.RegistersNotIn(restored) {
			if !yield(past.Register{Address: address, Value: []byte(core.Tombstone)}, err) {
				return
			}
		}
	}
}

// checkLatest fails if the registers are signed and another restore has followed this one. Signed writes cannot choose their tags,
// so those of this restore would overwrite the later one's.
func (sc SnapshotClient) checkLatest(ctx context.Context, plan message.Restore) error {
	if !sc.rpc.Directory().Settings.Signed {
		return nil
	}
	d, err := sc.rpc.Decided(ctx)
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
