package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/client/names"
	"dmalloc/client/proofs"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/hold"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/command/scatter"
	"dmalloc/internal/core/company/span"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Malloc allocates size bytes, all of them zero. The other methods take the address in its result.
//
// Companies on the same hosts are filled one after another, unless the cluster was created with --companies. Otherwise the one
// with the most free space comes first. An allocation that fits in no company, or would nearly fill one, spans several, but still
// has one contiguous address range. InvalidArgument means that size is 0. OutOfMemory means that all companies together lack the
// space; its text reports how much is free, and where.
func (h *Heap) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return h.MallocWith(ctx, size, MallocOptions{})
}

// MallocOptions are the options of an allocation. The zero value selects the defaults.
type MallocOptions struct {
	Name string // "": none
	// Acks is how many owners of a company must have a change before it is acknowledged. It applies to the allocation itself, to
	// each write to it and to its Free. The default is the cluster's setting.
	Acks message.Acks
}

// MallocWith is Malloc or MallocNamed with options, which apply for the lifetime of the allocation.
func (h *Heap) MallocWith(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	if scope.Active(ctx) {
		return h.mallocScoped(ctx, size, o)
	}

	var x message.Allocation
	var err error
	if o.Name != "" {
		x, err = allocateNamed(ctx, h, size, o)
	} else {
		x, err = h.allocate(ctx, size, o.Acks)
	}
	if err == nil {
		// A name that this operation has looked up may have referred to these addresses before they were reused.
		byname.From(ctx).ForgetRange(x.Address, x.Size)
	}
	return x, err
}

// MallocIn is MallocNamed in a given company. It does not try another one, even if that company is full or unavailable.
func (f ForNodes) MallocIn(ctx context.Context, c message.CompanyID, size uint64, name string) (message.Allocation, error) {
	if err := cmp.Or(scope.Refuse(ctx), message.CheckName(name)); err != nil {
		return message.Allocation{}, err
	}
	return f.h.mallocAt(ctx, c, size, MallocOptions{Name: name})
}

// allocate is allocateWith for an allocation without a name.
func (h *Heap) allocate(ctx context.Context, size uint64, acks message.Acks) (message.Allocation, error) {
	return h.allocateWith(ctx, size, MallocOptions{Acks: acks})
}

const (
	// maxRefreshedTries is how often allocateWith tries single companies again because refreshed estimates show enough space.
	maxRefreshedTries = 2
	// lastSpanningTry is the try, counted from 0, after which allocateWith no longer retries a spanning allocation.
	lastSpanningTry = 4
)

// allocateWith uses the cheapest way that has the space: a block that the user's node has preallocated, one company, or several.
func (h *Heap) allocateWith(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	if size == 0 {
		return message.Allocation{}, message.Errorf(message.InvalidArgument, "cannot allocate 0 bytes; the minimum size is 1 byte")
	}

	plain := o == (MallocOptions{}) && !proofs.Requested(ctx) // a name, acks and a receipt all need a log entry
	if plain {
		if a, ok := h.takePreallocated(ctx, size); ok {
			return a, nil
		}
	}

	// A large allocation may be spread over several companies even if it fits in one, so that it does not fill that one.
	if h.spreadsForHeadroom(ctx, size) {
		a, again, err := h.mallocSpanning(ctx, size, o)
		if !again && message.CodeOf(err) != message.Busy { // otherwise the free space has changed, so take the usual way
			return a, err
		}
	}

	ctx = fenceIfKeyed(ctx, h) // a keyed allocation must fail if the heap is restored meanwhile
	var label string           // set if this is a keyed allocation that may span companies
	if h.maySpanKeyed(size) {
		label = h.allocationLabel()
	}

	// The inner loop asks each company that seems to have the space. The outer loop starts over with corrected estimates.
	// Only a definite refusal moves the request to another company. One that may have been applied is retried in the same company.
	for try := 0; ; try++ {
		tried := map[message.CompanyID]bool{}
		var alarm error // the first refusal that a nearly full disk has caused
		var held error  // the refusal of a company that is under `raft hold`
		for {
			c, ok := h.chooseCompany(scatter.Grouping(ctx), size, tried)
			// A shared memory region, whose context has unspreadKey, goes to the emptiest company instead, because each company
			// allows only a limited number of regions.
			if ctx.Value(unspreadKey{}) != nil {
				c, ok = h.emptiestCompany(size, tried)
			}
			if !ok {
				break
			}
			tried[c] = true

			a, err := h.mallocAt(ctx, c, size, o)
			if _, nameRefused := err.(names.Refusal); nameRefused { // no other company would get the name either
				return a, err
			}
			if hold.IsRefusal(err) {
				isOnlyCompany := len(h.directory().Companies) == 2 // besides the directory
				noAlternative := isOnlyCompany || hold.RefusedBy(err, directoryCompany)
				if noAlternative && hold.IsImpatient(ctx) { // compatibility: other callers get OutOfMemory below
					return a, err
				}
				held = err
			}
			switch message.CodeOf(err) {
			case message.OutOfMemory:
				alarm = cmp.Or(alarm, diskAlarm(size, err))
				if label != "" && len(tried) == 1 {
					if err := h.excludeNewCompanies(ctx, label, tried); err != nil {
						return a, err
					}
				}
				continue
			case message.Unavailable, message.Timeout:
				// A keyed request must not move: a retry after the company has a leader again would allocate a second time.
				if rpc.IsDefinite(err) && ctx.Err() == nil && !h.seqs.Keyed {
					continue
				}
			}
			return a, err
		}

		if label != "" {
			return h.mallocSpanningKeyed(ctx, label, size, o)
		}
		if h.seqs.Keyed {
			return message.Allocation{}, cmp.Or(alarm, h.keyedTooLarge(size))
		}

		// By the client's estimates, no company has the space. Refresh them before failing or spreading the allocation.
		if err := h.refreshFreeSpace(ctx); err != nil {
			return message.Allocation{}, err
		}
		_, fitsInOne := h.chooseCompany(scatter.Grouping(ctx), size, nil)
		if fitsInOne && try < maxRefreshedTries {
			continue
		}

		a, again, err := h.mallocSpanning(ctx, size, o)
		if held != nil && !again && message.CodeOf(err) == message.OutOfMemory {
			return a, message.Errorf(message.OutOfMemory,
				"cannot allocate %s: no other company has the space, and %v", message.SizeText(size), held)
		}
		if !again || try >= lastSpanningTry {
			return a, err
		}
	}
}

// keyedTooLarge returns the error for a keyed allocation that fits in no single company, and may not span several: see
// maySpanKeyed.
func (h *Heap) keyedTooLarge(size uint64) error {
	var sum uint64
	for _, c := range h.directory().Companies[1:] {
		sum += c.Capacity
	}
	if size > sum {
		return message.Errorf(message.OutOfMemory,
			"cannot allocate %s: the cluster's total capacity is %s; request less, or run `node add` to add a node",
			message.SizeText(size), message.SizeText(sum))
	}

	all := h.spaces() // the estimated free space of each company, largest first
	var free uint64
	for _, s := range all {
		free += s.Bytes
	}
	if free < size || size <= message.PageSize { // the key is not the obstacle
		return outOfMemoryError(size, all)
	}

	largest := all[0]
	return message.Errorf(message.OutOfMemory, "cannot allocate %s: during a rolling upgrade, a request with an idempotency key must fit in one company, and the largest free range is about %s, in company %s (nodes %s); request less, or send the request without the key",
		message.SizeText(size), message.SizeText(largest.Bytes), largest.ID, rpc.NodeList(largest.Nodes))
}

// sendAllocation replaces do for a request that any company could serve. It first gives company c only a part of the caller's
// time, so that time remains for another company if c has no leader. If the request has failed and cannot have been applied, the
// error is an rpc.Definite, and the caller may try another company. Otherwise the request stays with c for the rest of the time.
func (h *Heap) sendAllocation(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	short, cancel := ctx, context.CancelFunc(func() {})
	if len(h.directory().Companies) > 2 { // there is another company besides the directory and c
		if deadline, ok := ctx.Deadline(); ok {
			short, cancel = rpc.WithTimeout(ctx, caller{h}, max(time.Second, time.Until(deadline)*2/5))
		}
	}
	defer cancel()

	h.assignSeq(m)
	got := h.run(short, c, m)
	_, fixed := rpc.FixedNode(ctx) // the user has confined the request to one node, whose answer is final

	// If the request certainly was not applied, the caller may try another company.
	code := message.CodeOf(got.err)
	if !fixed && !got.mayBeApplied {
		companyFailed := code == message.Unavailable || (code == message.Timeout && ctx.Err() == nil)
		if companyFailed {
			h.releaseSeq(c, m, false) // the outcome is not in doubt
			h.avoid(c, 0)             // only for the usual few seconds
			return nil, rpc.Definite(got.err)
		}
	}

	if !fixed && got.err != nil && ctx.Err() == nil && code != message.Canceled {
		// Only the shortened timeout has expired, so continue the same request under the same sequence number.
		got = h.resume(ctx, c, m, got.mayBeApplied)
	}

	if !fixed && message.CodeOf(got.err) == message.Unavailable { // this request cannot move, but the next one can
		h.avoid(c, avoidAfterDoubt)
	}
	h.releaseSeq(c, m, got.inDoubt())
	return got.answer()
}

// avoidAfterDoubt is how long allocations avoid a company that did not answer. It is longer than several request timeouts.
// Otherwise a client would alternate between two companies that do not answer.
const avoidAfterDoubt = 30 * time.Second

// avoid makes new allocations prefer other companies to c. That lasts for a few seconds plus extra.
func (h *Heap) avoid(c message.CompanyID, extra time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.freeSpace.Avoid(c, time.Now().Add(extra))
}

// mallocAt allocates in one company.
func (h *Heap) mallocAt(ctx context.Context, c message.CompanyID, size uint64, o MallocOptions) (message.Allocation, error) {
	m := message.New(message.MALLOC)
	m.Size = size
	m.SetAcks(o.Acks)
	o.setName(m, h.directory())
	answer, err := h.sendReferable(ctx, c, m, size, h.sendAllocation)
	if err != nil {
		return message.Allocation{}, err
	}

	nameRefused := answer.Status != message.Done && answer.AllocReply().Tag != 0 // only the refusal of a name has a tag
	if nameRefused {
		return message.Allocation{}, names.Refusal{Err: answer.Err()}
	}
	if answer.Status == message.OutOfMemory {
		h.setFreeSpace(c, answer.AllocReply().Largest) // the company's largest free range
		return message.Allocation{}, answer.Err()
	}
	if err := answer.Err(); err != nil {
		return message.Allocation{}, err
	}

	// Update the estimate of the company's free space: first by the size, and then from the reply if that reports it.
	h.noteAllocated(c, size)
	h.noteReply(ctx, c, answer, 0)
	x := h.allocationIn(answer)
	x.Acks = o.Acks
	return x, nil
}

// mallocSpanning allocates size bytes in several companies, with a two-phase commit (package message, section 5). The
// participants get RESERVE, the home company decides with COMMIT, and then the participants get CONFIRM. again reports that a
// retry may succeed, because the client's estimate of free space was wrong or the heap was restored.
func (h *Heap) mallocSpanning(ctx context.Context, size uint64, o MallocOptions) (a message.Allocation, again bool, err error) {
	blocks, err := h.planBlocks(size)
	if err != nil {
		return a, false, err
	}

	seq, _ := h.seqs.Begin() // this number only identifies the transaction; each message gets its own
	defer h.seqs.End(seq)
	return h.commitBlocks(ctx, message.Txn{Client: h.id, Seq: seq}, blocks, size, o)
}

// commitBlocks is the two-phase commit of mallocSpanning.
func (h *Heap) commitBlocks(
	ctx context.Context, txn message.Txn, blocks []message.Block, size uint64, o MallocOptions,
) (a message.Allocation, again bool, err error) {
	home := blocks[0].Company
	generationStart := h.generationStart(home)

	// Reserve every block but the first. abort has its own timeout, so it cleans up even after ctx has ended.
	for i := 1; i < len(blocks); i++ {
		m := message.New(message.RESERVE)
		m.Txn = txn
		m.Size = blocks[i].Size
		m.Value = uint64(home) // the company that the participant asks for the outcome
		m.SetAcks(o.Acks)
		answer, err := rpc.Ask(ctx, caller{h}, blocks[i].Company, m)
		if err != nil {
			if message.CodeOf(err) == message.OutOfMemory {
				h.setFreeSpace(blocks[i].Company, answer.AllocReply().Largest)
				again = true
			}
			again = again || message.CodeOf(err) == message.Aborted // by another repetition of a keyed request
			h.abort(ctx, txn, home, blocks[1:])
			return a, again, err
		}
		blocks[i].Behind = answer.Address // the block's backing address
	}

	// The home company allocates the first block, and thereby decides the transaction.
	m := message.New(message.COMMIT)
	m.Txn = txn
	m.Size = size
	m.Value = blocks[0].Size // the size of the home's own block
	m.Blocks = blocks[1:]
	m.Index = generationStart // lets the home refuse the commit if it has been restored since
	m.SetAcks(o.Acks)
	o.setName(m, h.directory())
	answer, err := h.do(ctx, home, m)
	if err == nil && lacksSpace(answer) {
		h.setFreeSpace(home, answer.AllocReply().Largest)
		again = true
	}
	if err == nil {
		err = answer.Err()
	}

	var receiptErr error
	if err != nil {
		again = again || message.CodeOf(err) == message.Aborted // by a restore, or by another repetition
		answer = h.abort(ctx, txn, home, blocks[1:])            // nil unless the home has committed after all
		if answer == nil {
			return a, again, err
		}
		// The transaction did commit; only the reply was lost.
		receiptErr = h.resolveInDoubt(ctx, home, m)
	}

	// Cache the block list, so that reads and writes go straight to the right companies.
	h.updateSpans(func(l *span.Lists) { l.Learn(slices.Clone(answer.Blocks), txn) })
	a = h.allocationIn(answer)
	a.Acks = o.Acks

	// The allocation now exists. A participant whose CONFIRM is lost asks the home company for the outcome.
	wait.Each(a.Blocks[1:], func(b message.Block) error {
		m := message.New(message.CONFIRM)
		m.Txn = txn
		m.Address = a.Address
		_, err := h.do(ctx, b.Company, m)
		return err
	})

	for _, b := range a.Blocks {
		h.noteAllocated(b.Company, b.Size)
	}
	return a, false, receiptErr
}

// abortTimeout limits the cleanup of a failed transaction, which runs even after the caller's context has ended.
const abortTimeout = 2 * time.Second

// abort aborts a transaction: first at its home company, so that a commit that is still in flight is refused, and then at the
// participants. Those that it cannot reach ask the home later. If the transaction turns out to have committed, abort returns the
// reply that its COMMIT would have got; otherwise it returns nil.
func (h *Heap) abort(ctx context.Context, txn message.Txn, home message.CompanyID, others []message.Block) *message.Message {
	ctx, cancel := rpc.WithTimeout(context.WithoutCancel(ctx), caller{h}, abortTimeout)
	defer cancel()

	m := message.New(message.OUTCOME)
	m.Txn = txn
	answer, err := h.do(ctx, home, m)
	if err != nil || answer.Status != message.Done {
		return nil // the outcome is unknown; the participants will ask the home
	}
	if outcome := answer.OutcomeReply(); outcome.Committed {
		message.Set(answer, message.AllocatedReply{Size: outcome.Size, Serial: outcome.Serial, Tag: outcome.Tag})
		return answer
	}

	wait.Each(others, func(b message.Block) error {
		m := message.New(message.ABORT)
		m.Txn = txn
		_, err := h.do(ctx, b.Company, m)
		return err
	})
	return nil
}

// Free frees the allocation that starts at a. When it returns nil, all of that memory can be allocated again.
//
// AlreadyFree means that a was freed before, and NotAllocated that no allocation has ever started there. InvalidArgument means that
// a is inside an allocation; the text gives its start.
func (h *Heap) Free(ctx context.Context, a message.Addr) error {
	if scope.Active(ctx) {
		return h.freeScoped(ctx, a)
	}

	c, err := h.companyOf(ctx, a)
	if err != nil {
		return err
	}

	m := message.New(message.FREE)
	m.Address = a
	m.Epoch = h.directory().Epoch // this directory may have a name that the company's leader does not know yet

	// If the address came from a name or a handle, the company must check that the allocation is still that one. The start of a
	// named allocation is identified by the name alone, which also serves a name that has no tag.
	named, _ := byname.From(ctx).At(a)
	if named.Name != "" && named.Address == a {
		m.Data = []byte(named.Name)
	} else if named.Checkable() {
		m.NameChecks = []message.NameCheck{named.NameCheck}
	}

	if h.preallocates() {
		h.prepareRunFree(ctx, m) // the company may not know yet that a node has handed out this block
	}
	answer, err := rpc.Ask(ctx, caller{h}, c, m)
	if err != nil {
		return err
	}

	h.forgetSpan(a) // the cached block list, if there is one
	if len(answer.Blocks) > 1 {
		// A spanning allocation also has parts in other companies. After a restore they may be in use again, so the fence stops
		// their release, with TooOld. If the restored heap is still freeing the allocation, the home's leader finishes that.
		ctx := multistep.Since(ctx, c, message.GenerationOf(answer.Index)) // sets the fence to the generation of the FREE
		err := h.ReleaseParts(ctx, c, a, answer.Txn, answer.Blocks[1:])
		if err != nil && message.CodeOf(err) != message.TooOld {
			return multistep.Interrupted(err, "the allocation was freed, but not all of its space is available yet")
		}
	}

	// Company c has regained only the first block.
	size := answer.Size
	if len(answer.Blocks) > 0 {
		size = answer.Blocks[0].Size
	}
	h.noteFreed(c, size)
	return nil
}
