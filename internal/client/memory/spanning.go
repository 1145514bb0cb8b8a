package memory

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/scatter"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company/span"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// spreadsForHeadroom reports whether an allocation should be spread over several companies although it may fit in one. That is
// so if it would nearly fill the company with the most free space, and spreading avoids that. A full company would refuse new
// table keys. For a large size, spreadsForHeadroom first asks the companies for their free space.
func (mc *Client) spreadsForHeadroom(ctx context.Context, size uint64) bool {
	// Skip the requests below if the size is small for every company: less than the headroom that a company should keep free.
	heap := mc.Directory().Companies[1:]
	needsCheck := func(c message.Company) bool { return size >= c.Capacity/packing.MinHeadroom }
	if len(heap) < 2 || !slices.ContainsFunc(heap, needsCheck) {
		return false
	}

	companies, err := mc.cfg.Admin.Companies(ctx)
	if err != nil {
		return false // ctx has ended, which the allocation will report
	}
	var led []packing.Space // the companies that have a leader
	for _, c := range companies {
		if c.ID != rpc.DirectoryCompany && c.Leader != nil {
			mc.SetFreeSpace(c.ID, c.Room) // Room is the largest size that the company can allocate
			led = append(led, packing.Space{ID: c.ID, Bytes: c.Room, Capacity: c.Capacity})
		}
	}
	packing.Sort(led)
	if !packing.ShouldDivide(size, led) {
		return false
	}

	mc.mu.Lock()
	defer mc.mu.Unlock()
	for _, c := range companies { // the others have enough space, so do not wait for a company without a leader
		if c.Leader == nil {
			mc.estimates().Avoid(c.ID, time.Now())
		}
	}
	return true
}

// divide divides size over as many companies as it needs, in whole pages.
func (mc *Client) divide(size uint64) ([]message.Block, error) {
	all := mc.spaces()
	unusable := func(s packing.Space) bool { return s.Leaderless || s.Bytes < message.PageSize }
	usable := slices.DeleteFunc(slices.Clone(all), unusable)
	blocks := packing.Divide(size, usable)
	if blocks == nil {
		return nil, outOfMemoryError(size, ring.Cause(mc.Directory()), all)
	}
	return blocks, nil
}

// planBlocks is divide for at least two companies.
func (mc *Client) planBlocks(size uint64) ([]message.Block, error) {
	blocks, err := mc.divide(size)
	if len(blocks) == 1 { // the estimates have changed since the caller decided to spread
		return nil, message.Errorf(message.Busy, "the free space of company %s has just changed; try again", blocks[0].Company)
	}
	return blocks, err
}

const (
	// maxRefreshedTries is how often mallocWhenFull tries single companies again because refreshed estimates show enough space.
	maxRefreshedTries = 2
	// lastSpanningTry is the try, counted from 0, after which a spanning allocation is no longer retried.
	lastSpanningTry = 4
)

// mallocWhenFull continues a search after the estimates have shown no company with the space. It refreshes them before it fails or
// spreads the allocation.
func (mc *Client) mallocWhenFull(ctx context.Context, s *search) (message.Allocation, error) {
	for try := 0; ; try++ {
		if err := mc.refreshFreeSpace(ctx); err != nil {
			return message.Allocation{}, err
		}

		_, fitsInOne := mc.chooseCompany(scatter.Grouping(ctx), s.size, nil)
		if !fitsInOne || try >= maxRefreshedTries {
			x, again, err := mc.mallocSpanning(ctx, s.size, s.options)
			if s.held != nil && !again && message.CodeOf(err) == message.OutOfMemory {
				return x, message.Errorf(message.OutOfMemory,
					"cannot allocate %s: no other company has the space, and %v", message.SizeText(s.size), s.held)
			}
			if !again || try >= lastSpanningTry {
				return x, err
			}
		}

		s.tried = nil
		s.held = nil
		if x, err := mc.mallocInOne(ctx, s); err != errNoCompany {
			return x, err
		}
	}
}

// mallocSpanning allocates size bytes in several companies, with a two-phase commit (package message, section 5). The
// participants get RESERVE, the home company decides with COMMIT, and then the participants get CONFIRM. again reports that a
// retry may succeed, because the client's estimate of free space was wrong or the heap was restored.
func (mc *Client) mallocSpanning(ctx context.Context, size uint64, o Options) (a message.Allocation, again bool, err error) {
	blocks, err := mc.planBlocks(size)
	if err != nil {
		return a, false, err
	}

	txn := mc.BeginTxn()
	defer mc.EndSeq(txn.Seq)
	return mc.commitBlocks(ctx, txn, blocks, size, o)
}

// commitBlocks is the two-phase commit of mallocSpanning.
func (mc *Client) commitBlocks(
	ctx context.Context, txn message.Txn, blocks []message.Block, size uint64, o Options,
) (a message.Allocation, again bool, err error) {
	home := blocks[0].Company
	generationStart := commit.GenerationStart(mc.Directory(), home)

	// Reserve every block but the first. Abort has its own timeout, so it cleans up even after ctx has ended.
	for i := 1; i < len(blocks); i++ {
		m := message.New(message.RESERVE)
		m.Txn = txn
		message.Set(m, message.ReserveRequest{Size: blocks[i].Size, Home: uint64(home), Acks: o.Acks})
		answer, err := mc.Ask(ctx, blocks[i].Company, m)
		if err != nil {
			if message.CodeOf(err) == message.OutOfMemory {
				mc.SetFreeSpace(blocks[i].Company, answer.AllocReply().Largest)
				again = true
			}
			again = again || message.CodeOf(err) == message.Aborted // by another repetition of a keyed request
			commit.Abort(ctx, mc.Client, txn, home, blocks[1:])
			return a, again, err
		}
		blocks[i].Behind = answer.Address // the block's backing address
	}

	// The home company allocates the first block, and thereby decides the transaction.
	m := message.New(message.COMMIT)
	m.Txn = txn
	message.Set(m, message.CommitRequest{Size: size, HomeSize: blocks[0].Size, Acks: o.Acks})
	m.Blocks = blocks[1:]
	m.Index = generationStart // lets the home refuse the commit if it has been restored since
	o.setName(m, mc.Directory())
	answer, err := mc.Do(ctx, home, m)
	if err == nil && lacksSpace(answer) {
		mc.SetFreeSpace(home, answer.AllocReply().Largest)
		again = true
	}
	if err == nil {
		err = answer.Err()
	}

	var receiptErr error
	if err != nil {
		again = again || message.CodeOf(err) == message.Aborted      // by a restore, or by another repetition
		answer = commit.Abort(ctx, mc.Client, txn, home, blocks[1:]) // nil unless the home has committed after all
		if answer == nil {
			return a, again, err
		}
		// The transaction did commit; only the reply was lost.
		receiptErr = mc.ResolveInDoubt(ctx, home, m)
	}

	// Cache the block list, so that reads and writes go straight to the right companies.
	mc.updateSpans(func(l *span.Lists) { l.Learn(slices.Clone(answer.Blocks), txn) })
	a = mc.Complete(answer.Allocation())
	a.Acks = o.Acks

	// The allocation now exists. A participant whose CONFIRM is lost asks the home company for the outcome.
	wait.Each(a.Blocks[1:], func(b message.Block) error {
		m := message.New(message.CONFIRM)
		m.Txn = txn
		m.Address = a.Address
		_, err := mc.Do(ctx, b.Company, m)
		return err
	})

	for _, b := range a.Blocks {
		mc.NoteAllocated(b.Company, b.Size)
	}
	return a, false, receiptErr
}

// ReleaseParts frees the parts of a freed allocation in other companies, and then its address range in its home company. Free calls
// it, and so do owners when a Free was interrupted.
func (mc *Client) ReleaseParts(
	ctx context.Context,
	home message.CompanyID,
	a message.Addr,
	txn message.Txn,
	parts []message.Block,
) error {
	err := wait.Each(parts, func(b message.Block) error {
		m := message.New(message.DROP)
		m.Txn = txn
		_, err := mc.Ask(ctx, b.Company, m)
		return err
	})
	if err != nil {
		return err
	}

	m := message.New(message.FINISH)
	m.Txn = txn
	m.Address = a
	_, err = mc.Ask(ctx, home, m)
	return err
}
