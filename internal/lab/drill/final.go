package drill

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// finalCheck reads every key through every node, frees everything, and checks for leaks. The clients have stopped and all faults
// are healed.
//
// It mostly collects evidence, which history.Check judges later. It records its calls in the history. It also completes the three
// copies of the allocation table in r.evidence:
//
//	Before  read by prepare, before the run
//	After   read here, after the clients have stopped
//	End     read by checkLeaks, after the final frees
func (r *run) finalCheck(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.HealTimeout)
	defer cancel()

	// Collect the targets that remain, and their allocations. A target is hot (shared by all workers), retired (formerly hot), or
	// private to one worker.
	targets := r.work.keys.all()
	var blocks []message.Allocation // allocations that the clients may still hold
	for _, w := range r.workers {
		targets = append(targets, w.private...)
		// maybeFreed has the allocations whose free got no answer. Skip them if the user's program shares the heap (Shared): it
		// may have been given the same address and size since.
		if !r.evidence.Shared {
			blocks = append(blocks, w.maybeFreed...)
		}
	}
	for _, t := range targets {
		if t.shape != register {
			blocks = append(blocks, t.block)
		}
	}

	// End the programs that use shared memory, and read every target through every current member.
	if r.mapped != nil {
		r.mapped.end(ctx)
	}
	var wg sync.WaitGroup
	for _, n := range r.player.state.nodes {
		wg.Go(func() { r.readThrough(ctx, n, targets) })
	}
	wg.Wait()

	// Compare the replicas, and remove the workloads' data. Then record the allocation table, before the final frees.
	r.verify(ctx)
	if err := r.load.remove(ctx); err != nil {
		r.report(history.Stuck, "cannot remove the workloads' data after healing: %v", err)
	}

	heap, err := r.dial(ctx, message.NoNode)
	if err == nil {
		r.evidence.After, err = readTable(ctx, heap, r.cfg.Timeout)
	}
	if err != nil {
		r.report(history.Stuck, "cannot read the allocation table for the final check: %v", err)
		return
	}
	r.evidence.AfterStamp = r.rec.Stamp()

	// LastLog is a log that records calls even if the recorder has reached its limit.
	r.freeAll(ctx, &caller{heap: heap, log: r.rec.LastLog(), timeout: r.cfg.Timeout}, blocks)
	r.checkLeaks(ctx, heap, extents(blocks))
}

// extent identifies an allocation by its address and size.
func extent(a message.Allocation) history.Extent {
	return history.Extent{Addr: a.Address, Size: a.Size}
}

// extents returns the allocations of a table as a set.
func extents(table []message.Allocation) map[history.Extent]bool {
	all := map[history.Extent]bool{}
	for _, a := range table {
		all[extent(a)] = true
	}
	return all
}

// verify compares the replicas while they still hold the run's data.
func (r *run) verify(ctx context.Context) {
	if r.cluster.Verify == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, r.cfg.HealTimeout/2)
	defer cancel()
	err := r.cluster.Verify(ctx)
	switch {
	case err == nil:
	case message.CodeOf(err) == message.Broken:
		r.report(history.Diverged, "%v", err)
	default:
		r.report(history.Stuck, "cannot compare the companies' owners for the final check: %v", err)
	}
}

// readThrough reads the targets through one node.
func (r *run) readThrough(ctx context.Context, n message.NodeID, targets []*target) {
	heap, done, err := r.cluster.Dial(ctx, n)
	if err != nil {
		r.report(history.Stuck, "cannot reach node %s for the final check: %v", n, err)
		return
	}
	defer done()
	c := &caller{heap: heap, log: r.rec.LastLog(), timeout: r.cfg.Timeout, cachesWrites: r.cfg.WriteBack, home: n}
	if err := c.readAll(ctx, targets); err != nil {
		r.report(history.Stuck, "node %s failed after healing: %v", n, err)
	}
}

// readAll reads each target, and retries each read until it gets an answer.
func (c *caller) readAll(ctx context.Context, targets []*target) error {
	for _, t := range targets {
		if err := retry(ctx, func() error { return unanswered(c.read(ctx, t)) }); err != nil {
			return fmt.Errorf("could not read %s: %w", t.key, err)
		}
	}
	return nil
}

// freeAll frees the clients' allocations. Nothing allocates now, so a free is safe to repeat. Some are repeated deliberately, and
// must find the address already free.
func (r *run) freeAll(ctx context.Context, c *caller, blocks []message.Allocation) {
	existing := extents(r.evidence.After)
	for i, a := range blocks {
		if !existing[extent(a)] {
			continue // freed by an unanswered call, or lost; comparing the tables tells which
		}
		if err := retry(ctx, func() error { return unanswered(c.free(ctx, a)) }); err != nil {
			r.report(history.Stuck, "cannot free %s after healing: %v", a.Address, err)
			return
		}
		if i%8 == 0 { // repeat every eighth free; the history records and checks the answer
			_ = c.free(ctx, a)
		}
	}
}

// checkLeaks frees the allocations that unanswered mallocs left behind. It waits until all of the run's allocations are gone, or
// until the cluster is idle. It records the final table in the evidence, where history.Check looks for leaks. held lists the
// allocations that the clients had before the final frees.
func (r *run) checkLeaks(ctx context.Context, heap Heap, held map[history.Extent]bool) {
	preexisting := map[message.Addr]bool{}
	for _, a := range r.evidence.Before {
		preexisting[a.Address] = true
	}
	// acked has the allocations of the answered mallocs. The address of an unanswered one is unknown, so only its size is listed.
	acked, unansweredSizes := r.rec.Mallocs()
	shared := r.evidence.Shared // the user's program used the heap too

	// freeOrphans returns how many of the run's allocations are in the table, and frees those of unanswered mallocs.
	freeOrphans := func(table []message.Allocation) (left int) {
		for _, a := range table {
			mayBeUsers := shared && !held[extent(a)] // never free what the user's program may own
			if preexisting[a.Address] || mayBeUsers {
				continue
			}
			left++
			if !acked[extent(a)] && slices.Contains(unansweredSizes, a.Size) {
				call, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
				_ = heap.Free(call, a.Address) // the next poll shows whether it worked
				cancel()
			}
		}
		return left
	}

	// Poll the table and the used bytes until both are back at their state before the run. The used bytes prove nothing if the
	// user's program shares the heap.
	var still idleDetector
	for {
		table, err := readTable(ctx, heap, r.cfg.Timeout)
		var companies []client.Company
		if err == nil {
			left := freeOrphans(table)
			var used uint64
			companies, used, err = readUsage(ctx, r.cluster.View, r.cfg.Timeout)
			if err == nil {
				if onlyArenasChanged(r.evidence, companies) {
					used = r.evidence.UsedBefore // the difference is not a leak, so hide it from history.Check
				}
				r.evidence.End = table
				r.evidence.UsedEnd = used
				r.evidence.Tables = true // the allocation tables Before, After and End have all been read, so they can be checked
				if left == 0 && (shared || used == r.evidence.UsedBefore) {
					return
				}
			}
		}

		if still.observe(time.Now(), err == nil, companies, table) { // nothing changes any more, so what is left has leaked
			return
		}
		if !wait.Sleep(ctx, pollInterval) {
			if !r.evidence.Tables {
				r.report(history.Stuck, "cannot check for leaked allocations: %v", err)
			}
			return
		}
	}
}

// readTable reads the whole allocation table.
func readTable(ctx context.Context, heap Heap, limit time.Duration) ([]message.Allocation, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	const page = 1000
	var all []message.Allocation
	for from := message.Addr(0); ; {
		rows, err := heap.Table(ctx, from, page)
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
		if len(rows) < page {
			return all, nil
		}
		last := rows[len(rows)-1]
		from = last.Address + message.Addr(max(last.Size, 1))
	}
}

// readUsage returns the companies and the sum of their used bytes. It skips company 0, the directory, which has no heap.
func readUsage(ctx context.Context, view View, limit time.Duration) ([]client.Company, uint64, error) {
	companies, err := within(ctx, limit, view.Companies)
	var sum uint64
	for _, c := range companies {
		if c.ID == 0 {
			continue
		}
		if c.Leader == nil {
			return nil, 0, message.Errorf(message.Unavailable, "company %s has no leader", c.ID)
		}
		sum += c.Used
	}
	return companies, sum, err
}

// storedBytes returns the bytes that allocations and key-value tables take. Unlike the used bytes, they leave out the gaps
// between values.
func storedBytes(companies []client.Company) (inBlocks, inTables uint64) {
	for _, c := range companies {
		inBlocks = inBlocks + c.Stored - c.InTables
		inTables = inTables + c.InTables
	}
	return inBlocks, inTables
}

// onlyArenasChanged reports whether a change in the used bytes can be explained without a leak. Table values are stored in
// blocks called arenas, which compaction can resize at any time. Also, the user's keys may have expired, and the workloads'
// last locks may not have expired yet. So the bytes in allocations must be the same as before, but those in tables may
// differ a little.
func onlyArenasChanged(e *history.Evidence, companies []client.Company) bool {
	const arena = 64 << 10
	inBlocks, inTables := storedBytes(companies)
	hasTables := inTables+e.TablesBefore > 0
	tableLimit := e.TablesBefore + arena*uint64(len(companies)-1) // one more arena for each company but the directory
	return hasTables && inBlocks == e.BlocksBefore && inTables < tableLimit
}

// awaitHealthy waits until every company has a leader and all its owners, and has had them in the given number of consecutive
// polls. If ctx ends first, the error describes the last problem.
func awaitHealthy(ctx context.Context, view View, polls int) error {
	healthy := 0
	return retry(ctx, func() error {
		companies, err := within(ctx, 5*time.Second, view.Companies)
		why := unhealthyReason(companies)
		if err != nil {
			why = err.Error()
		}

		if why != "" {
			healthy = 0
		} else {
			healthy++
			if healthy >= polls {
				return nil
			}
		}
		return message.Errorf(message.Unavailable, "%s", cmp.Or(why, "the cluster did not stay healthy"))
	})
}
