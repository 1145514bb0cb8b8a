package snapshots

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file restores a snapshot. A restore does not change the running companies. It replaces each with a new generation: a new
// Raft group whose founders (initial replicas) load the company's image from their own copies of the snapshot. One entry in the
// directory's log, the plan, starts all new generations at once. One attempt (tryRestore) has these steps:
//
//  1. Check that the snapshot can be restored, and choose each company's founders (planRestore). Then save most of the undo
//     snapshot in advance (preflush). Applications keep running.
//  2. Pause changes of the directory, because any change would invalidate the plan. Then capture the current registers, which
//     pauses their writes.
//  3. Freeze all companies, and save their state as the undo snapshot. They stay frozen, so that no later write is lost. Add the
//     locks that are held to the plan.
//  4. Commit the plan in the directory (commitRestore), and wait until the new generation of each company serves (awaitServing).
//
// finishRestore then writes the snapshot's registers.
//
// The directory's epoch grows with every change, and a plan is valid only for the epoch that it was made in. So raising the epoch
// cancels all planned restores, which is what fenceRestores does. If a change overtakes an attempt, that fails with Stale, and
// restoreWithRetry starts another.
//
// A company fails to start if an earlier restore has given it founders that cannot start their replicas (failedToStart). Such a
// company has never served. A new restore must be possible then, so steps 1 and 3 leave it out of the undo snapshot.

// RestoreResult is the result of Restore.
type RestoreResult struct {
	Undo     message.Snapshot `json:"undo"`      // the heap just before the restore; restoring it undoes the restore
	WaitedUS int64            `json:"waited_us"` // how long writes were blocked, in microseconds
}

const (
	maxRestoreAttempts = 16
	// regularAttempts is the number of attempts in which the nodes assume that the client has died if it stops polling them. A
	// slow client could fail every attempt that way, so later attempts turn this off with message.SnapIrregular.
	regularAttempts = 3

	foundersTimeout   = 10 * time.Second // how long to wait for owners that make no progress in fetching the snapshot
	foundersPoll      = 200 * time.Millisecond
	servingPoll       = 20 * time.Millisecond
	startFailureGrace = 20 * time.Second // how long founders may fail to start; they retry every second or two
)

// restoreBackoff separates the attempts of a restore.
var restoreBackoff = backoff.Exponential{First: retryBackoff, Max: 4 * time.Second}

// Restore rolls the whole heap back to a snapshot. It first takes a snapshot of the current state, so that it can be undone.
// It is atomic: all companies start a new generation, or none does. Allocations made since the snapshot are gone and all
// leases end; jobs and settings are not affected. A lock that is held loses its token, but is not granted again before it expires.
//
// The snapshot's registers are then written one by one, and all other registers are erased. If that is interrupted, the error
// says whether the nodes finish it, or another Restore has to. A snapshot that was taken without the registers leaves them alone.
//
// The nodes first read the snapshot, and repair it if they can.
// Missing means that there is no such snapshot, or that the reachable nodes do not have all of it intact. OutOfMemory means that
// the nodes have too little memory, that the list of snapshots is full, or that too many locks are held; nothing was changed.
func (sc SnapshotClient) Restore(ctx context.Context, id string) (RestoreResult, error) {
	return idempotency.Decide(ctx, sc.rpc, message.RESTORE,
		func(cl *rpc.Client) (RestoreResult, error) { return Derive(sc, cl).restoreWithRetry(ctx, id) },
		func(cl *rpc.Client, data []byte) (RestoreResult, error) {
			return Derive(sc, cl).resumeRestore(ctx, data)
		})
}

// resumeRestore finishes a restore that another attempt with the same key has committed. data is that attempt's plan.
func (sc SnapshotClient) resumeRestore(ctx context.Context, data []byte) (RestoreResult, error) {
	var plan message.Restore
	if err := json.Unmarshal(data, &plan); err != nil || plan.Undo == nil {
		return RestoreResult{}, err
	}
	d, err := sc.rpc.Decided(ctx)
	if err == nil {
		err = sc.awaitServing(ctx, d)
	}
	var unfinished *message.Restore
	if err == nil && plan.RegisterTS != 0 {
		unfinished, err = UnfinishedRestore(ctx, sc, d)
	}
	if unfinished == nil || unfinished.Undo.ID != plan.Undo.ID {
		plan.RegisterTS = 0 // writing signed registers again would overwrite the writes since the restore
	}
	if err == nil {
		err = sc.finishRestore(ctx, plan)
	}
	return RestoreResult{Undo: *plan.Undo}, err
}

// restoreWithRetry plans the restore again if the directory changes before it commits.
func (sc SnapshotClient) restoreWithRetry(ctx context.Context, id string) (RestoreResult, error) {
	for try := 1; ; try++ {
		var plan message.Restore
		r, err := sc.tryRestore(ctx, id, try, &plan)
		code := message.CodeOf(err)
		retry := code == message.Stale && try != maxRestoreAttempts && ctx.Err() == nil
		if retry {
			// Rebalancing changes the directory with every move of keys, and each attempt delays those moves. The pause lets
			// them finish.
			wait.Sleep(ctx, restoreBackoff.Delay(try-1))
			continue
		}

		contended := try > regularAttempts && (code == message.Stale || code == message.Timeout)
		if err == nil {
			err = multistep.Interrupted(sc.finishRestore(ctx, plan), "the heap was restored, but perhaps not its registers")
		} else if contended {
			err = fmt.Errorf("%w; gave up after %d attempts, because the directory kept changing; "+
				"run `status` to see whether nodes are restarting or companies are moving", err, try)
		}
		if err != nil {
			err = fmt.Errorf("restore snapshot %.8s: %w", id, err)
		}
		return r, err
	}
}

// pauseDirectory has the nodes delay changes to tables, names and jobs, until a restore commits or shortly after the monitor stops.
func (sc SnapshotClient) pauseDirectory(ctx context.Context, d *message.Directory) *monitor {
	t := task{id: noSnapshot, token: directory.PauseToken(d)}
	// A poll with this token starts the pause. Send one now, because the monitor's first poll comes only after a delay.
	sc.rpc.BroadcastMessage(ctx, t.request(), func(message.NodeID, *message.Message) {})
	return sc.monitor(ctx, d.Present(), t)
}

// tryRestore is one attempt at a restore, up to the writing of the registers, which finishRestore does. try counts the attempts
// from 1. The plan is built in *plan, and has been committed if tryRestore succeeds. After Stale, the caller makes another
// attempt.
func (sc SnapshotClient) tryRestore(ctx context.Context, id string, try int, plan *message.Restore) (r RestoreResult, err error) {
	// Step 1. Check everything that can be checked while applications still run.
	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return r, err
	}
	if err := checkRestorable(d, id); err != nil {
		return r, err
	}
	heap, err := sc.Past(ctx, id) // a reader of the snapshot; heap.Record is its manifest
	if err != nil {
		return r, err
	}
	if err := directory.CanRestore(d, heap.Record); err != nil {
		return r, err
	}
	*plan, err = sc.planRestore(ctx, d, heap)
	if err != nil {
		return r, err
	}

	// Companies that fail to start after an earlier restore cannot be frozen, and have no writes to save. For the others,
	// preflush writes most of the undo snapshot now, which shortens the freeze below.
	failed, _ := failedToStart(d, sc.nodeStatuses(ctx, d))
	if err := sc.preflush(ctx, failed); err != nil {
		return r, err
	}

	// Step 2. Any change of the directory invalidates the plan, so applications must make none from here to the commit.
	pause := sc.pauseDirectory(ctx, d)
	defer pause.stop()
	wait.Sleep(ctx, time.Duration(try-1)*retryBackoff) // a change from just before the pause may be slow to commit
	d, err = sc.rpc.Decided(ctx)
	if err == nil && d.Epoch != plan.Epoch { // the directory has changed since the plan was made, so plan again
		err = checkRestorable(d, id)
		if err == nil {
			*plan, err = sc.planRestore(ctx, d, heap)
		}
	}
	if err != nil {
		return r, err
	}
	registers, err := sc.prepareRegisters(ctx, d, heap)
	if err != nil {
		return r, err
	}
	defer registers.close()

	anyRegisters := heap.Record.RegisterCount() > 0 || len(registers.addresses) > 0 || d.Restoring != nil
	if heap.Record.Registers != nil && anyRegisters {
		// Choose the timestamp of the restored registers, well ahead of the greatest present one. Fence()-1 is 0 before the
		// first restore, and grows with each. Adding it makes the timestamp also exceed that of an earlier restore which has not
		// written any register yet.
		plan.RegisterTS = registers.maxTS + restoreLead + d.Fence() - 1
	}

	// Step 3. Block all writes.
	begin := time.Now()
	var irregular uint64
	if try > regularAttempts {
		irregular = message.SnapIrregular
	}
	s, err := sc.cut(ctx, restoreCut, irregular, failed...) // with restoreCut, the companies stay frozen after the cut
	if err != nil {
		return r, err
	}
	defer s.stopPolls()
	if s.dir.Epoch != d.Epoch {
		sc.releaseFreeze(ctx, s)
		return r, message.Errorf(message.Stale, "the directory changed after this restore was planned")
	}

	// Note the locks, and save the frozen state as the undo snapshot.
	s.registers = registers
	undo := message.Snapshot{Note: "before " + id[:8] + " was restored", Undoes: id, Incomplete: len(failed) > 0}
	err = sc.keepLocks(ctx, d, failed, plan)
	if err == nil {
		r.Undo, err = sc.persist(ctx, &s, undo)
	}
	if err == nil && len(failed) > 0 { // those companies are not frozen, so one that has started may have accepted writes
		stillFailed, _ := failedToStart(d, sc.nodeStatuses(ctx, d))
		if !slices.Equal(stillFailed, failed) {
			err = message.Errorf(message.Stale, "a failed company has started since this restore was planned; nothing was changed; try again")
		}
	}
	for _, c := range failed {
		s.receiptTrees[c] = d.Company(c).Tree // a company that never started still has the tree that the directory records
	}
	plan.Undo = &r.Undo
	if err != nil {
		sc.releaseFreeze(ctx, s)
		return r, err
	}

	// Step 4. Commit, and wait until the new generation serves. Each new generation continues its company's receipt tree.
	for i := range plan.Companies {
		plan.Companies[i].Tree = s.receiptTrees[plan.Companies[i].Company]
	}
	if err := sc.commitRestore(ctx, s, *plan); err != nil {
		return r, err
	}
	err = sc.awaitServing(ctx, s.dir)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		err = message.Errorf(message.Canceled, "canceled the wait, but the heap has been rolled back (snapshot %.8s undoes that); run `status` to see when the nodes have loaded it", r.Undo.ID)
	}
	if err != nil && plan.RegisterTS != 0 {
		err = fmt.Errorf("%w; %s", err, finishAdvice(d, id))
	}
	r.WaitedUS = time.Since(begin).Microseconds()
	return r, err
}

// checkRestorable returns an error if the list of snapshots does not allow restoring this one.
func checkRestorable(d *message.Directory, id string) error {
	at := slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == id })
	if at < 0 {
		return message.Errorf(message.Missing, "the snapshot does not exist; run `snap ls` to list the snapshots")
	}
	if d.Snapshots[at].Incomplete {
		return message.Errorf(message.InvalidArgument, "the snapshot is incomplete, and restoring it would lose the companies that were left out; read it with `snap r`, or restore another snapshot")
	}
	if len(d.Snapshots) >= message.MaxSnapshots {
		return message.Errorf(message.OutOfMemory, "the cluster has reached the limit of %d snapshots, and a restore needs one more for undo; remove one with `snap rm ID`", len(d.Snapshots))
	}
	return nil
}

// keepLocks adds the locks that are held to the plan. Their holders learn of the restore only at their next renewal, so nobody else
// may get them meanwhile. The companies are frozen, except for those that have failed to start.
func (sc SnapshotClient) keepLocks(
	ctx context.Context,
	d *message.Directory,
	failed []message.CompanyID,
	plan *message.Restore,
) (err error) {
	if !directory.KeepsLocks(d) {
		return nil
	}

	held := d.Company(message.LockCompany).Locks // a company that never started still has those of the restore before
	if !slices.Contains(failed, message.LockCompany) {
		listing, cancel := sc.freezeContext(ctx)
		defer cancel()
		if held, err = sc.heldLocks(listing); err != nil {
			return fmt.Errorf("list the locks: %w", err)
		}
	}
	if size := len(message.JSON(held)); size > message.MaxHeldLocksBytes {
		return message.Errorf(message.OutOfMemory, "%d locks are held, and their list has %s, but a restore can keep only %s; "+
			"nothing was changed; stop the programs that hold them (see `locks`), and try again",
			len(held), message.RoughSize(uint64(size)), message.SizeText(message.MaxHeldLocksBytes))
	}
	plan.Companies[message.LockCompany-1].Locks = held // the plan starts at company 1
	return nil
}

// finishRestore completes a restore whose companies are serving. It writes the registers. If the manifest did not list all names
// of allocations (MoreNames), it then waits until the directory has loaded them from the companies.
func (sc SnapshotClient) finishRestore(ctx context.Context, plan message.Restore) error {
	if err := RestoreRegisters(ctx, sc, plan); err != nil || !plan.MoreNames {
		return err
	}
	for {
		d, err := sc.rpc.Decided(ctx)
		if err == nil && !d.Reindexing() {
			return nil
		}
		if err != nil || !wait.Sleep(ctx, foundersPoll) {
			return message.Errorf(message.Timeout, "the snapshot was restored, but the directory is still loading the snapshot's names; loading continues in the background, so there is no need to repeat the restore")
		}
	}
}

// preflush has the owners write what has changed since the last snapshot, so that little is left to write while the restore
// blocks writes.
func (sc SnapshotClient) preflush(ctx context.Context, without []message.CompanyID) error {
	s, err := sc.cut(ctx, message.SnapCapture, message.SnapIrregular, without...)
	if err != nil {
		return err
	}
	_, err = sc.awaitImages(ctx, s, "saving the current heap")
	return err
}

// commitRestore commits the plan in the directory. If the directory refuses it, the freezes are released. If the outcome is
// unknown, the companies stay frozen until the directory answers.
func (sc SnapshotClient) commitRestore(ctx context.Context, s consistentCut, plan message.Restore) error {
	err := sc.addToList(ctx, message.RESTORE, plan)
	if err == nil {
		return nil
	}

	// The request may still be in flight. After fenceRestores it can no longer commit, so the directory then shows the final
	// outcome: the restore has committed if its undo snapshot is listed.
	var d *message.Directory
	fenceErr := sc.fenceRestores(ctx, "")
	if fenceErr == nil {
		d, fenceErr = sc.rpc.Decided(ctx)
	}
	if fenceErr != nil && plan.RegisterTS != 0 && !directory.FinishesRestores(s.dir) {
		return fmt.Errorf("%w; the outcome is unknown, and writes are blocked until the directory responds; then repeat the restore, because the registers have not been restored", err)
	}
	if fenceErr != nil {
		return fmt.Errorf("%w; the outcome is unknown, and writes are blocked until the directory responds; if `snap ls` then lists %.8s, the restore succeeded", err, plan.Undo.ID)
	}

	if isListed(d.Snapshots, plan.Undo.ID) {
		return nil // it committed, but the reply was lost
	}
	sc.releaseFreeze(ctx, s)
	return err
}

// awaitServing waits until every company has a leader in the new generation and no majority of the old generation is left.
// Every later read sees the restored data. before is a directory from before the restore.
//
// Loading the data may take any time, so awaitServing gives up only if ctx ends, or in one of these cases:
//
//   - A company has failed to start for startFailureGrace.
//   - The directory cannot be read, and a majority of its owners does not answer. If they do answer, it has only lost its
//     leader, which can happen during a large load.
//   - Too few owners of a company have answered for one step of ctx.
func (sc SnapshotClient) awaitServing(ctx context.Context, before *message.Directory) error {
	step, cancel := wait.Step(ctx)
	defer func() { cancel() }()
	begin := time.Now()
	cause := ""          // why a company fails to start; "" if none does
	lastHealthy := begin // the last time at which cause was ""
	d := before          // the newest directory that could be read
	for {
		decided, err := sc.rpc.Decided(ctx)
		if err == nil {
			d = decided
		}
		statuses := sc.nodeStatuses(ctx, d)
		pending, blocked := notServing(before, d, statuses)
		if ctx.Err() == nil { // otherwise the statuses are incomplete
			_, cause = failedToStart(d, statuses)
		}
		if cause == "" {
			lastHealthy = time.Now()
		}

		// The first case that matches applies. err is that of reading the directory.
		switch {
		case cause != "" && (ctx.Err() != nil || time.Since(lastHealthy) >= startFailureGrace):
			return message.Errorf(message.Unavailable, "the snapshot was restored, but %s", cause)
		case err != nil && (ctx.Err() != nil || !majorityAnswered(&d.Companies[0], statuses)):
			return multistep.Interrupted(err, "the snapshot was restored, but the nodes may still be loading it")
		case err != nil:
			wait.Report(ctx, "loading the data; waiting for the directory to elect a leader")
			wait.Sleep(ctx, foundersPoll)
			continue
		case len(pending) == 0:
			return nil
		}

		wait.Report(ctx, "loading the data, %d of %d companies ready", len(d.Companies)-1-len(pending), len(d.Companies)-1)
		wait.Sleep(ctx, min(servingPoll+time.Since(begin)/50, foundersPoll)) // poll less often as the load goes on

		if !blocked { // enough owners have answered, so restart the step timeout
			cancel()
			step, cancel = wait.Step(ctx)
		}
		if step.Err() != nil && cause == "" { // a later round reports the cause
			return message.Errorf(message.Timeout, "the snapshot was restored, but companies %s are not serving requests yet; run `companies` to check on them", strings.Join(pending, ", "))
		}
	}
}

// nodeStatuses returns the statuses by node ID. That of a node that does not answer is zero.
func (sc SnapshotClient) nodeStatuses(ctx context.Context, d *message.Directory) []message.NodeStatus {
	statuses := make([]message.NodeStatus, len(d.Nodes))
	_ = wait.Each(d.Present(), func(n message.Node) error {
		sc.rpc.Knows(ctx, n.ID, d) // a node with an older directory fetches this one
		statuses[n.ID] = sc.rpc.NodeStatus(ctx, n.ID)
		return nil
	})
	return statuses
}

// failedToStart lists the restored companies that have never had a majority, because their founders fail to start. why describes
// one.
func failedToStart(d *message.Directory, statuses []message.NodeStatus) (failed []message.CompanyID, why string) {
	founders := map[message.CompanyID]int{} // how many founders of each company fail to start
	for n, s := range statuses {
		for _, r := range s.Unstarted { // the replicas that the node should run, but has failed to start
			c := d.Company(r.Company)
			isFounder := c != nil && c.Image != "" && c.Owner(r.Replica) != nil // only a restored company has an Image
			if !isFounder {
				continue
			}
			founders[c.ID]++
			if founders[c.ID] == (len(c.Founders)+1)/2 { // the others are now too few for a majority
				failed = append(failed, c.ID)
				why = fmt.Sprintf("company %s is not serving on node %d: %s", c.ID, n, r.State)
			}
		}
	}
	return failed, why
}

// notServing lists the companies that do not serve the restored data yet. blocked means that one of them cannot, because too few of
// its owners have answered.
func notServing(before, d *message.Directory, statuses []message.NodeStatus) (pending []string, blocked bool) {
	for _, c := range d.Companies[1:] {
		hasLeader := false
		oldReplicas := 0 // those of the previous generation that still run
		previous := before.Company(c.ID)
		for n, s := range statuses {
			for _, r := range s.Replicas {
				if r.Company != c.ID {
					continue
				}
				if !hasLeader {
					leads := r.Leader != nil && *r.Leader == message.NodeID(n)
					hasLeader = leads && c.Owner(r.Replica) != nil
				}
				replaced := previous != nil && previous.Generation < c.Generation
				if replaced && previous.Owner(r.Replica) != nil {
					oldReplicas++
				}
			}
		}

		oldMajority := previous != nil && 2*oldReplicas > len(previous.Owners)
		if !hasLeader || oldMajority {
			pending = append(pending, c.ID.String())
			blocked = blocked || !majorityAnswered(&c, statuses)
		}
	}
	return pending, blocked
}

// majorityAnswered reports whether most owners of a company have sent their status.
func majorityAnswered(c *message.Company, statuses []message.NodeStatus) bool {
	silent := func(n message.NodeID) bool { return statuses[n].TimeMS == 0 } // every real status has the node's time
	answered := slices.DeleteFunc(c.OwnerNodes(), silent)
	return 2*len(answered) > len(c.OwnerNodes())
}

// AbortRestore aborts a restore whose client has disappeared, and releases its freeze on one company. The freeze of a restore
// does not expire, so a node calls this when the client has given no sign of life for too long. generation is that of the
// frozen company, and token is that of the freeze.
//
// The directory refuses that restore from then on. If the restore has already committed, the company continues in a new
// generation. The old generation then stays frozen, because any write that it accepted would be lost.
func AbortRestore(ctx context.Context, sc SnapshotClient, company message.CompanyID, generation, token uint64) error {
	if err := sc.fenceRestores(ctx, ""); err != nil {
		return err
	}
	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return err
	}
	if c := d.Company(company); c == nil || c.Generation != generation {
		return nil
	}

	m := message.New(message.SNAP)
	m.Value = message.SnapRelease
	m.Token = token
	a, err := sc.rpc.Do(ctx, company, m)
	if err == nil {
		err = a.Err()
	}
	return err
}

// CancelRestores makes the directory refuse every restore that has been planned so far.
func CancelRestores(ctx context.Context, sc SnapshotClient) error { return sc.fenceRestores(ctx, "") }

// fenceRestores makes the directory refuse every restore that has been planned so far. The request raises the directory's epoch,
// and a plan is valid only for the epoch that it was made in.
//
// finished is usually empty. To report that a restore's registers have all been written, pass the ID of its undo snapshot.
func (sc SnapshotClient) fenceRestores(ctx context.Context, finished string) error {
	m := message.New(message.RESTORE)
	m.Value = message.RestoreCancel
	m.Data = []byte(finished)
	return sc.rpc.ChangeDirectory(ctx, m)
}
