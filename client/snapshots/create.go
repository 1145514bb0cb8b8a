package snapshots

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file takes a snapshot. The steps are those of the package comment:
//
//	create, tryCreate
//	  captureRegisters     reads the registers, and uploads them to one node (registers.go)
//	  cut, tryCut          takes the cut, and retries if a freeze has not lasted
//	    broadcastStep      SNAP hold: freezes every company
//	    settlePrepared     ends the prepared transactions
//	    readMetadata       reads the names and tables
//	    broadcastStep      SNAP cut: every company captures its state, and accepts writes again
//	  persist
//	    awaitImages        KEPT: waits until a majority of each company's owners has written its image
//	    storeManifest      STORE
//	  addToList            KEEP: the commit point
//
// A restore also calls cut and persist, for its undo snapshot. Its companies stay frozen after the cut.

// CreateResult describes a snapshot that was just taken.
type CreateResult struct {
	message.Snapshot
	WaitedUS int64 `json:"waited_us"` // the longest time that writers may have been blocked, in microseconds
	message.TableCount
}

const (
	maxCutAttempts      = 8
	maxFreezeMS         = 1000            // a freeze expires after this many milliseconds, even if this process dies
	freezeTimeout       = 5 * time.Second // a company may have no leader
	retryBackoff        = 20 * time.Millisecond
	freezeUntilReleased = 0 // the duration of a freeze that does not expire
)

// Snap takes a snapshot of the whole heap as of one instant between the call and its return. When it returns, the snapshot
// is on the disks of a majority of each company's owners. Writers are blocked for a few milliseconds; readers are not
// affected.
//
// The snapshot also contains the registers. They are read linearizably, one by one, before that
// instant, so their values do not belong to one instant. If they are unused, they need no quorum: see [UnusedRegisters].
//
// Unavailable names a company that has no majority, and OutOfMemory says which disks are full. Busy means that a restore
// has not finished the signed registers.
func (sc SnapshotClient) Snap(ctx context.Context, note string) (CreateResult, error) {
	return sc.SnapWithout(ctx, note)
}

// SnapWithout is like Snap, but omits the given companies, such as those without a majority. The snapshot can be read, but
// not restored, and has no registers. Omitting only [Registers] gives a snapshot that can be restored.
func (sc SnapshotClient) SnapWithout(ctx context.Context, note string, without ...message.CompanyID) (CreateResult, error) {
	if len(note) > message.MaxNote {
		return CreateResult{}, message.Errorf(message.InvalidArgument, "the note is %d bytes long, but the limit is %d", len(note), message.MaxNote)
	}

	omitsCompanies := slices.ContainsFunc(without, func(id message.CompanyID) bool { return id != Registers })
	row := message.Snapshot{Note: note, Incomplete: omitsCompanies}

	// Decide calls run, unless an earlier attempt under the same idempotency key has already committed KEEP. It then calls resume
	// with the data of that commit, which is the snapshot's entry in the list.
	run := func(cl *rpc.Client) (CreateResult, error) { return Derive(sc, cl).create(ctx, row, without...) }
	resume := func(_ *rpc.Client, data []byte) (s CreateResult, err error) {
		err = json.Unmarshal(data, &s.Snapshot)
		return s, err
	}
	return idempotency.Decide(ctx, sc.rpc, message.KEEP, run, resume)
}

// create calls tryCreate, and repeats that if the registers or the companies have to be captured again.
func (sc SnapshotClient) create(ctx context.Context, row message.Snapshot, without ...message.CompanyID) (CreateResult, error) {
	for try := 1; ; try++ {
		r, err := sc.tryCreate(ctx, row, without...)
		unusable := errors.As(err, new(unusableRegisters)) || errors.As(err, new(damagedCut))
		if !unusable || try == maxCutAttempts {
			return r, err
		}
	}
}

// unusableRegisters means that a restore has outdated the captured registers, or that their node has lost them. Its code is Stale,
// so a restore makes another attempt too.
type unusableRegisters struct{ error }

func (e unusableRegisters) Unwrap() error { return e.error }

// damagedCut means that an owner has found damage in its memory while it wrote a cut, and that the others were no majority. The owner
// repairs itself, so another cut will succeed. Its code is Stale too.
type damagedCut struct{ error }

func (e damagedCut) Unwrap() error { return e.error }

// tryCreate takes a snapshot, in the steps that the package comment lists. row is its entry for the directory's list, with the
// fields that the caller knows. persist fills in the others.
func (sc SnapshotClient) tryCreate(ctx context.Context, row message.Snapshot, without ...message.CompanyID) (CreateResult, error) {
	if err := scope.Refuse(ctx); err != nil {
		return CreateResult{}, err
	}

	// Read the registers first, because the nodes keep a cut only for a short time. A snapshot that omits anything has none.
	var registers capturedRegisters
	var registersErr error
	if len(without) == 0 {
		registers, registersErr = sc.captureRegisters(ctx, nil)
		defer registers.close()
	}

	// A failure to capture the registers has one of three consequences:
	//
	//   - They have no quorum, but were never used. The snapshot goes on without them, and its note says so. If the note has no
	//     space for that, the next case applies.
	//   - They could not be read (unreadableRegisters). The snapshot will fail, but registersErr is reported only after the
	//     cut.
	//   - Anything else has failed, such as their upload, or ctx has ended. The snapshot fails at once.
	note := strings.TrimSpace(row.Note + " " + UnusedRegisters)
	if registers.unused && len(note) <= message.MaxNote {
		row.Note = note
		registersErr = nil
	}
	if registersErr != nil {
		onlyUnavailable := ctx.Err() == nil && errors.As(registersErr, new(unreadableRegisters))
		if !onlyUnavailable {
			return CreateResult{}, fmt.Errorf("take snapshot: %w", registersErr)
		}
	}

	// Try the cut even if the registers could not be read, in order to give the right advice. If companies are unavailable too,
	// the error advises leaving those out, which also leaves out the registers.
	omitted := slices.DeleteFunc(slices.Clone(without), func(id message.CompanyID) bool { return id == Registers }) // companies only
	s, err := sc.cut(ctx, message.SnapCapture, message.SnapIrregular, omitted...)
	s.registers = registers
	if len(s.unreachable) > 0 {
		err = fmt.Errorf("%w; to leave out the unavailable companies, run `snap --without %s`", err, strings.Join(s.unreachable, ","))
	}
	if err == nil && registersErr != nil {
		err = fmt.Errorf("%w; to leave them out, run `snap --without registers`", registersErr)
	}
	if err == nil && registers.set != nil && registers.fence != s.dir.Fence() {
		err = unusableRegisters{message.Errorf(message.Stale, "a restore committed while the registers were being read; try again")}
	}

	if err == nil {
		row, err = sc.persist(ctx, &s, row)
	}
	if err == nil {
		err = sc.addToList(ctx, message.KEEP, row)
	}
	if err != nil {
		return CreateResult{}, fmt.Errorf("take snapshot: %w", err)
	}
	return CreateResult{
		Snapshot:   row,
		WaitedUS:   s.waited.Microseconds(),
		TableCount: message.CountTables(s.tables),
	}, nil
}

// consistentCut identifies the state of all companies at one instant, except for those that the caller omitted.
type consistentCut struct {
	// Set by tryCut.
	dir       *message.Directory // readMetadata replaces it with one that is read during the freeze
	companies []message.Company  // those in the cut: all but the directory and the omitted ones
	names     []message.Name     // the names of allocations that the manifest lists; set by readMetadata
	token     uint64             // identifies the cut in all requests about it
	at        time.Time          // the instant
	waited    time.Duration      // how long writes may have been blocked
	delayed   bool               // the attempt has exceeded freezeTimeout, but every company has answered the freeze or its release

	// Set by broadcastStep.
	silent      []string            // the IDs of the companies that did not answer the latest step
	unreachable []string            // the IDs of the companies that did not answer the freeze
	inDoubt     []message.CompanyID // the companies that had prepared transactions at the latest step

	// Set by persist.
	receiptTrees map[message.CompanyID]string // each company's receipt tree at the cut
	tables       []message.Table              // those of dir that were not being dropped

	registers capturedRegisters // set by the caller of cut, before persist; they are not from the instant
	stopPolls func()            // ends the polls that keep the freeze of a restore; does nothing for any other cut
}

// cut freezes (blocks writes in) all companies and, once all are frozen, has each capture its state. The states belong to one
// instant only if every freeze lasted until then; otherwise cut retries.
//
// cutStep is message.SnapCapture, which ends the freezes, or message.SnapCaptureHeld, which keeps them for a restore. irregular is
// message.SnapIrregular or 0. With 0, the client promises to poll the nodes during the freeze, and they assume that it has died
// if the polls stop.
func (sc SnapshotClient) cut(
	ctx context.Context,
	cutStep, irregular uint64,
	without ...message.CompanyID,
) (s consistentCut, err error) {
	wasDelayed := false
	for try := 1; ; try++ {
		s, err = sc.tryCut(ctx, cutStep, irregular, without)
		if err == nil {
			return s, nil
		}

		// A program that maps an allocation may have unsaved pages, and their lease prevents the freeze. The freeze then fails
		// with Leased, or times out, which looks like an unreachable company. After the first failure of either kind, save such
		// pages. If there were mappings and all were saved, try again at once.
		code := message.CodeOf(err)
		freezeRefused := len(s.unreachable) > 0 || code == message.Leased
		if try == 1 && freezeRefused && mapped.Save(ctx, sc.contents.Mapped, s.companies) {
			continue
		}

		// A few lost messages in a row can use up freezeTimeout in a working cluster. A second delay is probably not chance.
		worthRetrying := isRetryable(code) || (s.delayed && !wasDelayed)
		if try == maxCutAttempts || ctx.Err() != nil || !worthRetrying {
			return s, err
		}
		wasDelayed = wasDelayed || s.delayed
		wait.Sleep(ctx, time.Duration(try)*retryBackoff)
	}
}

// isRetryable reports whether a cut that failed with this code may succeed in another attempt.
func isRetryable(code message.Code) bool {
	return code == message.Stale || code == message.Busy || code == message.Leased
}

// tryCut is one attempt of cut. After a failure it releases the freezes.
func (sc SnapshotClient) tryCut(
	ctx context.Context,
	cutStep, irregular uint64,
	without []message.CompanyID,
) (s consistentCut, err error) {
	limit := time.Now().Add(freezeTimeout)
	freeze, cancel := sc.freezeContext(ctx)
	defer cancel()
	defer func() { err = explainFreezeTimeout(ctx, err, sc.freezeSlack()) }()

	s.dir, err = sc.rpc.Decided(freeze)
	if err != nil {
		return s, err
	}
	for _, id := range without {
		if id == 0 || s.dir.Company(id) == nil {
			return s, message.Errorf(message.InvalidArgument, "cannot leave out company %s: the heap has companies 1 to %d", id, len(s.dir.Companies)-1)
		}
	}
	// The directory, which comes first, is never frozen.
	s.companies = slices.DeleteFunc(slices.Clone(s.dir.Companies[1:]), func(c message.Company) bool {
		return slices.Contains(without, c.ID)
	})

	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return s, fmt.Errorf("generate snapshot token: %w", err)
	}
	s.receiptTrees = map[message.CompanyID]string{}
	// The token is random, apart from its two lowest bits. Bit 0 tells the nodes whether the freeze is irregular. Bit 1 is
	// always set, so that the token is neither 0 nor one of those with which a restore pauses the directory
	// (directory.PauseToken).
	s.token = binary.LittleEndian.Uint64(random[:])<<2 | 2 | irregular
	s.stopPolls = func() {}

	begin := time.Now()
	freezeMS := uint64(min(maxFreezeMS+sc.freezeSlack().Milliseconds(), message.MaxLease))
	if cutStep == message.SnapCaptureHeld {
		// This freeze does not expire. The polls tell the nodes that its client is still alive.
		freezeMS = freezeUntilReleased
		mon := sc.monitor(ctx, s.dir.Present(), task{id: noSnapshot, token: s.token})
		s.stopPolls = mon.stop
	}

	// Freeze all companies, make their state consistent, and have them capture it.
	err = sc.broadcastStep(freeze, &s, message.SnapHold, freezeMS)
	if err == nil {
		err = sc.settlePrepared(freeze, s)
	}
	if err == nil {
		err = sc.readMetadata(freeze, &s)
	}
	s.at = time.Now()
	if err == nil {
		err = sc.broadcastStep(freeze, &s, cutStep, 0) // only SnapHold has a length
	}

	s.waited = time.Since(begin)
	if err != nil {
		timedOut := freeze.Err() != nil && !time.Now().Before(limit) // not by the caller's shorter timeout
		s.stopPolls()
		silent := sc.releaseFreeze(ctx, s)
		stillSilent := func(company string) bool { return slices.Contains(silent, company) }
		s.delayed = timedOut && !slices.ContainsFunc(s.unreachable, stillSilent)
	}
	return s, err
}

// freezeSlack returns how much longer the steps of a freeze may take in a slow cluster.
func (sc SnapshotClient) freezeSlack() time.Duration { return 4 * sc.rpc.Slack() }

// freezeContext limits an attempt to pause writes to freezeTimeout, or to the caller's step timeout if that is shorter.
func (sc SnapshotClient) freezeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	step, endStep := wait.Step(ctx)
	freeze, cancel := context.WithTimeout(step, freezeTimeout+sc.freezeSlack())
	return freeze, func() {
		cancel()
		endStep()
	}
}

// explainFreezeTimeout rewords a timeout that occurred while the caller's context still had time. It comes from freezeContext,
// which the caller can only shorten, so the usual advice to allow more time would mislead.
func explainFreezeTimeout(caller context.Context, err error, slack time.Duration) error {
	if caller.Err() != nil || message.CodeOf(err) != message.Timeout {
		return err
	}
	cause, _, _ := strings.Cut(err.Error(), "; ") // the rest is the outcome of the freeze request, and that advice
	return message.Errorf(message.Timeout, "could not pause writes in all companies within the timeout or the fixed limit of %v: %s; "+
		"nothing was changed; run `status` to check the cluster, then try again", (freezeTimeout + slack).Truncate(time.Second), cause)
}

// readMetadata reads the directory again while the companies are frozen, so that names and tables belong to the same instant
// as the data.
func (sc SnapshotClient) readMetadata(ctx context.Context, s *consistentCut) error {
	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return err
	}
	sameGeneration := func(a, b message.Company) bool { return a.Generation == b.Generation }
	if !slices.EqualFunc(d.Companies, s.dir.Companies, sameGeneration) {
		return message.Errorf(message.Stale, "a company was added, restored or recovered while the snapshot was starting; try again")
	}
	s.dir = d
	s.names, err = names.InSnapshot(ctx, sc.contents.Names, s.dir, s.companies)
	return err
}

// releaseFreeze releases the freeze in all companies, even if ctx has ended. It returns the IDs of those that did not answer.
func (sc SnapshotClient) releaseFreeze(ctx context.Context, s consistentCut) (silent []string) {
	ctx, cancel := sc.rpc.WithTimeout(context.WithoutCancel(ctx), maxFreezeMS*time.Millisecond)
	defer cancel()
	_ = sc.broadcastStep(ctx, &s, message.SnapRelease, 0) // on failure, the cluster ends the freeze
	return s.silent
}

// broadcastStep sends one step of SNAP to all companies in parallel, and updates the fields of s that describe the replies. length
// is the duration of a freeze, in milliseconds.
func (sc SnapshotClient) broadcastStep(ctx context.Context, s *consistentCut, step, length uint64) error {
	companies := s.companies
	errs := make([]error, len(companies))
	prepared := make([]uint64, len(companies))
	var wg sync.WaitGroup
	for i := range companies {
		wg.Go(func() {
			m := message.New(message.SNAP)
			m.Value = step
			m.Token = s.token
			m.Length = length
			a, err := sc.rpc.Do(ctx, companies[i].ID, m)
			if err == nil {
				prepared[i] = a.SnapReply().Prepared // the number of the company's prepared transactions
				err = a.Err()
			}
			errs[i] = err
		})
	}
	wg.Wait()

	s.inDoubt = nil
	for i, n := range prepared {
		if n > 0 {
			s.inDoubt = append(s.inDoubt, companies[i].ID)
		}
	}

	s.silent = nil
	for i, err := range errs {
		if code := message.CodeOf(err); code == message.Unavailable || code == message.Timeout {
			s.silent = append(s.silent, companies[i].ID.String())
		}
	}
	if step == message.SnapHold {
		s.unreachable = s.silent
	}

	// Report a permanent error in preference to a retryable one.
	for _, err := range errs {
		if err != nil && !isRetryable(message.CodeOf(err)) {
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

// settlePrepared commits or aborts the transactions that were prepared when the companies were frozen. No transaction begins
// or commits while all companies are frozen.
func (sc SnapshotClient) settlePrepared(ctx context.Context, s consistentCut) error {
	return wait.Each(s.inDoubt, func(c message.CompanyID) error {
		a, err := sc.rpc.Do(ctx, c, message.New(message.LOOK)) // a LOOK without data lists the prepared transactions
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}

		doubts, err := message.ParseDoubts(a.Data) // each has a prepared transaction, and the home company that decides it
		settle := func(d message.Doubt) error { return commit.Settle(ctx, sc.rpc, c, d.Home, d.Txn) }
		for batch := range slices.Chunk(doubts, settleBatchSize) {
			err = cmp.Or(err, wait.Each(batch, settle))
		}
		return err
	})
}

// settleBatchSize is the number of transactions that are settled in parallel.
const settleBatchSize = 32

// companyImage is the image (chunk tree) of one company, and the owners that report having it.
type companyImage struct {
	message.Kept // an owner's reply to KEPT: the image's name as text, its receipt tree, and its sizes
	name         image.Name
	nodes        []message.NodeID
}

// awaitImages waits for the image of every company of a cut. doing describes the wait to the user.
func (sc SnapshotClient) awaitImages(ctx context.Context, s consistentCut, doing string) ([]companyImage, error) {
	mon := sc.monitor(ctx, s.dir.Present(), task{doing: doing, id: noSnapshot, token: s.token})
	defer mon.stop()
	images := make([]companyImage, len(s.companies))
	errs := make([]error, len(s.companies))
	var wg sync.WaitGroup
	for i, c := range s.companies {
		wg.Go(func() { images[i], errs[i] = awaitImage(ctx, mon, s, c) })
	}
	wg.Wait()
	return images, cmp.Or(errs...)
}

// awaitImage waits until a majority of a company's voting owners have written the same image of the cut to disk.
func awaitImage(ctx context.Context, mon *monitor, s consistentCut, c message.Company) (majority companyImage, err error) {
	type reply struct {
		kept message.Kept
		node message.NodeID
		err  error
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Ask each voting owner for its image.
	replies := make(chan reply, len(c.Owners))
	voters := 0
	for _, o := range c.Owners {
		if o.Joining {
			continue
		}
		voters++
		go func() { // ends with ctx; replies has space for every reply
			x := reply{node: o.Node}
			m := message.New(message.KEPT)
			m.Company = c.ID
			m.Token = s.token
			var a *message.Message
			a, x.err = mon.call(ctx, o.Node, m)
			if x.err == nil {
				x.err = json.Unmarshal(a.Data, &x.kept)
			}
			replies <- x
		}()
	}

	// Group the replies by image, until one image has a majority. The receipt tree is not part of the image, but needs that
	// majority too.
	type identity struct{ image, tree string }
	byImage := map[identity]*companyImage{}
	var failed, damaged error
	for received := 0; received < voters; received++ {
		var x reply
		select {
		case x = <-replies:
		case <-ctx.Done():
			return majority, ctx.Err()
		}
		if x.err != nil {
			failed = fmt.Errorf("node %s: %w", x.node, x.err)
			if message.CodeOf(x.err) == message.Stale {
				damaged = damagedCut{x.err}
			}
			continue
		}

		id := identity{x.kept.Image, x.kept.Tree}
		reported := byImage[id]
		if reported == nil {
			reported = &companyImage{Kept: x.kept}
			if err := reported.name.UnmarshalText([]byte(x.kept.Image)); err != nil {
				return majority, err
			}
			byImage[id] = reported
		}
		reported.nodes = append(reported.nodes, x.node)
		if 2*len(reported.nodes) > voters {
			return *reported, nil
		}
	}

	if len(byImage) > 1 {
		return majority, message.Errorf(message.Broken, "the owners of company %s produced different snapshots at the same log entry; run `verify %s` to find the replica that has diverged", c.ID, c.ID)
	}
	failed = cmp.Or[error](damaged, failed, message.Errorf(message.Unavailable, "a majority of its owners did not respond"))
	return majority, fmt.Errorf("company %s was not stored by a majority of its owners (nodes %s): %w", c.ID, rpc.NodeList(c.OwnerNodes()), failed)
}

// persist waits for the images of a cut and stores their manifest on the nodes. It returns the completed entry for the
// directory's list of snapshots.
func (sc SnapshotClient) persist(
	ctx context.Context,
	s *consistentCut,
	row message.Snapshot,
) (message.Snapshot, error) {
	row.TakenMS = s.at.UnixMilli()
	row.Companies = len(s.companies)
	record := message.SnapshotRecord{
		Version:    message.SnapshotVersion,
		Cluster:    s.dir.Settings.Cluster,
		TakenMS:    row.TakenMS,
		Note:       row.Note,
		Names:      s.names,
		Format:     s.dir.Format(),
		Incomplete: row.Incomplete,
		Registers:  s.registers.set,
		// The companies may store names that Names lacks. A restore must then rebuild the directory's index.
		MoreNames: s.dir.MoreNames || s.dir.Reindexing(),
	}
	if record.Registers != nil {
		row.Registers = record.Registers.Count
		row.Added = s.registers.upload.added // Added counts the bytes that no earlier snapshot had stored
	}

	doing := "writing the snapshot"
	if row.Undoes != "" { // this is the undo snapshot of a restore
		doing = "saving the last changes"
	}
	images, err := sc.awaitImages(ctx, *s, doing)
	if err != nil {
		return row, err
	}

	names := make([]image.Name, len(images)) // the hashes of the images, not the names of allocations
	for i, img := range images {
		record.Companies = append(record.Companies, s.companies[i].ID)
		names[i] = img.name
		s.receiptTrees[s.companies[i].ID] = img.Tree
		row.Allocations += img.Allocations
		row.Size += img.Size
		row.Added += img.Added
	}
	s.tables = sc.wholeTables(ctx, s.dir, record.Companies, names) // without those that were being dropped
	record.Tables = s.tables

	manifest := past.Piece(record, names)
	row.ID = manifest.Name().String()
	return row, sc.storeManifest(ctx, *s, manifest)
}

// storeManifest stores a snapshot's manifest on the nodes. It succeeds if a majority of each company's owners has it, and
// a majority of the directory's owners has the registers.
func (sc SnapshotClient) storeManifest(ctx context.Context, s consistentCut, p image.Piece) error {
	// The node that has the uploaded registers gets the manifest first, because only then can other nodes fetch them from it.
	if s.registers.set != nil {
		node := s.registers.upload.node
		err := s.registers.upload.storeManifest(p)
		if code := message.CodeOf(err); err != nil && (ctx.Err() != nil || code == message.OutOfMemory || code == message.Forbidden) {
			return fmt.Errorf("node %s did not store the registers: %w", node, err)
		}
		if err != nil { // the node has failed since the upload, or has replaced its store
			return unusableRegisters{message.Errorf(message.Stale, "node %s did not store the registers: %v", node, err)}
		}
	}
	underReplicated := sc.broadcastManifest(ctx, s, p.Body)
	if len(underReplicated) > 0 {
		return message.Errorf(message.Unavailable, "too few owners stored the snapshot of companies %s, so it was discarded", strings.Join(underReplicated, ", "))
	}
	return nil
}
