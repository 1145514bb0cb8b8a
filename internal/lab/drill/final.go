package drill

import (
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

const pollInterval = 50 * time.Millisecond // between polls of a recovering cluster

// finalCheck is the last phase of a run. The clients have stopped and all faults are healed.
type finalCheck struct {
	cluster    Cluster
	cfg        Config
	rec        *history.Recorder
	load       *load
	nodes      []message.NodeID
	targets    []*target
	maybeFreed []message.Allocation
	evidence   *history.Evidence
	found      []history.Finding
	mu         sync.Mutex // guards found while the nodes are read concurrently
}

func (e *finalCheck) report(check, format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.found = append(e.found, history.Finding{Check: check, Text: fmt.Sprintf(format, args...)})
}

// run reads every key through every node, frees everything, and checks for leaks.
func (e *finalCheck) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, n := range e.nodes {
		wg.Go(func() { e.readAll(ctx, n) })
	}
	wg.Wait()
	e.verify(ctx)
	if err := e.load.remove(ctx); err != nil {
		e.report(history.Stuck, "cannot remove the workloads' data after healing: %v", err)
	}
	heap, done, err := e.cluster.Dial(ctx, message.NoNode)
	if err != nil {
		e.report(history.Stuck, "cannot reach any node for the final check: %v", err)
		return
	}
	defer done()
	c := &caller{heap: heap, log: e.rec.LastLog(), timeout: e.cfg.Timeout}
	after, err := readTable(ctx, heap, e.cfg.Timeout)
	if err != nil {
		e.report(history.Stuck, "cannot read the allocation table for the final check: %v", err)
		return
	}
	e.evidence.After, e.evidence.AfterStamp = after, e.rec.Stamp()
	e.freeAll(ctx, c)
	e.checkLeaks(ctx, heap)
}

// verify compares the replicas while they still hold the run's data.
func (e *finalCheck) verify(ctx context.Context) {
	if e.cluster.Verify == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, e.cfg.HealTimeout/2)
	defer cancel()
	err := e.cluster.Verify(ctx)
	switch {
	case err == nil:
	case message.CodeOf(err) == message.Broken:
		e.report(history.Diverged, "%v", err)
	default:
		e.report(history.Stuck, "cannot compare the companies' owners for the final check: %v", err)
	}
}

// readAll reads every remaining key through one node.
func (e *finalCheck) readAll(ctx context.Context, n message.NodeID) {
	heap, done, err := e.cluster.Dial(ctx, n)
	if err != nil {
		e.report(history.Stuck, "cannot reach node %s for the final check: %v", n, err)
		return
	}
	defer done()
	c := &caller{heap: heap, log: e.rec.LastLog(), timeout: e.cfg.Timeout, cachesWrites: e.cfg.WriteBack, home: n}
	for _, t := range e.targets {
		err := e.retry(ctx, func() (history.Outcome, error) { _, out, err := c.read(ctx, t); return out, err })
		if err != nil {
			e.report(history.Stuck, "node %s could not read %s after healing: %v", n, t.key, err)
			return
		}
	}
}

// retry repeats a call until it is answered. The call must be safe to repeat.
func (e *finalCheck) retry(ctx context.Context, call func() (history.Outcome, error)) error {
	for {
		out, err := call()
		if out == history.Answered {
			return nil
		}
		if onlyErrFull(err) != nil || !wait.Sleep(ctx, pollInterval) {
			return err
		}
	}
}

// freeAll frees the clients' allocations. Nothing allocates now, so a free is safe to repeat. Some are repeated deliberately, and
// must find the address already free.
func (e *finalCheck) freeAll(ctx context.Context, c *caller) {
	blocks := slices.Clone(e.maybeFreed)
	for _, t := range e.targets {
		if t.shape != register {
			blocks = append(blocks, t.block)
		}
	}
	there := map[history.Extent]bool{}
	for _, a := range e.evidence.After {
		there[history.Extent{Addr: a.Address, Size: a.Size}] = true
	}
	for i, a := range blocks {
		if !there[history.Extent{Addr: a.Address, Size: a.Size}] {
			continue // freed by an unanswered call, or lost; comparing the tables tells which
		}
		free := func() (history.Outcome, error) { _, out, err := c.free(ctx, a); return out, err }
		if err := e.retry(ctx, free); err != nil {
			e.report(history.Stuck, "cannot free %s after healing: %v", a.Address, err)
			return
		}
		if i%8 == 0 {
			_, _, _ = c.free(ctx, a)
		}
	}
}

// checkLeaks frees the allocations that unanswered mallocs left behind. It waits until all of the run's allocations are gone, or
// until the cluster is idle.
func (e *finalCheck) checkLeaks(ctx context.Context, heap Heap) {
	known := map[message.Addr]bool{}
	for _, a := range e.evidence.Before {
		known[a.Address] = true
	}
	acked, lost := e.rec.Mallocs()
	shared := e.evidence.Shared
	var still idleDetector
	for {
		table, err := readTable(ctx, heap, e.cfg.Timeout)
		var companies []client.Company
		if err == nil {
			left := 0
			for _, a := range table {
				if known[a.Address] || shared && !e.holds(a) { // never free what the user's program may own
					continue
				}
				left++
				if !acked[history.Extent{Addr: a.Address, Size: a.Size}] && slices.Contains(lost, a.Size) {
					_ = e.freeOrphan(ctx, heap, a) // the next poll shows whether it worked
				}
			}
			var used uint64
			if companies, used, err = readUsage(ctx, e.cluster.View, e.cfg.Timeout); err == nil {
				if onlyArenasChanged(e.evidence, companies) {
					used = e.evidence.UsedBefore
				}
				e.evidence.End, e.evidence.UsedEnd, e.evidence.Tables = table, used, true
				if left == 0 && (shared || used == e.evidence.UsedBefore) {
					return
				}
			}
		}
		if still.observe(time.Now(), err == nil, companies, table) {
			return
		}
		if !wait.Sleep(ctx, pollInterval) {
			if !e.evidence.Tables {
				e.report(history.Stuck, "cannot check for leaked allocations: %v", err)
			}
			return
		}
	}
}

// holds reports whether an allocation is one that the clients held at the end.
func (e *finalCheck) holds(a message.Allocation) bool {
	return slices.ContainsFunc(e.targets, func(t *target) bool { return t.block.Address == a.Address && t.block.Size == a.Size })
}

func (e *finalCheck) freeOrphan(ctx context.Context, heap Heap, a message.Allocation) error {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Timeout)
	defer cancel()
	return heap.Free(ctx, a.Address)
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

// readUsage returns the companies and the sum of their used bytes. The directory has no heap.
func readUsage(ctx context.Context, view View, limit time.Duration) ([]client.Company, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	companies, err := view.Companies(ctx)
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

// storedBytes returns the bytes that allocations and tables take, without the gaps between values.
func storedBytes(companies []client.Company) (inBlocks, inTables uint64) {
	for _, c := range companies {
		inBlocks, inTables = inBlocks+c.Stored-c.InTables, inTables+c.InTables
	}
	return inBlocks, inTables
}

// onlyArenasChanged reports whether a change in the used bytes is no leak, because compaction can resize the arenas of values at any
// time. The user's keys may have expired, and the workloads' last locks may not have yet. Older nodes report no bytes in tables.
func onlyArenasChanged(e *history.Evidence, companies []client.Company) bool {
	const arena = 64 << 10
	inBlocks, inTables := storedBytes(companies)
	return inTables+e.TablesBefore > 0 && inBlocks == e.BlocksBefore && inTables < e.TablesBefore+arena*uint64(len(companies)-1)
}

// awaitHealthy waits until every company has a leader and all its owners in polls consecutive polls. If ctx ends first, the error
// describes the last problem.
func awaitHealthy(ctx context.Context, view View, polls int) error {
	for whole := 0; ; {
		var (
			companies []client.Company
			err       error
		)
		look, cancel := context.WithTimeout(ctx, 5*time.Second)
		companies, err = view.Companies(look)
		cancel()
		why := unhealthyReason(companies)
		switch {
		case err == nil && why == "":
			if whole++; whole >= polls {
				return nil
			}
			why = "the cluster did not stay healthy"
		case err != nil:
			whole, why = 0, err.Error()
		default:
			whole = 0
		}
		if !wait.Sleep(ctx, pollInterval) {
			return message.Errorf(message.Unavailable, "%s", why)
		}
	}
}
