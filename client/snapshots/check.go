package snapshots

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// CheckResult is the result of CheckSnapshot.
type CheckResult struct {
	Bytes  uint64            `json:"bytes"`            // bytes of the heap that were read
	Nodes  []message.Checked `json:"nodes"`            // each node's report on its own copy
	Silent []message.NodeID  `json:"silent,omitempty"` // the nodes that gave no report
	Loss   past.Loss         `json:"loss"`             // data of which no node has an intact copy
}

// Repaired returns the number of damaged chunks that were repaired.
func (c CheckResult) Repaired() (n uint64) {
	for _, x := range c.Nodes {
		n += x.Mended
	}
	return n
}

// Finding describes the result for a snapshot that can be read, in one line.
func (c CheckResult) Finding() string {
	words := []string{"intact"}
	for _, n := range c.Nodes {
		source := "other nodes"
		if n.FromHeap == n.Mended { // Mended counts all repaired chunks, and FromHeap those that came from the heap
			source = "the heap"
		} else if n.FromHeap > 0 {
			source = "other nodes and the heap"
		}

		switch {
		case n.Anew: // the metadata of the node's store was damaged, so the node fetches everything anew
			words = append(words, fmt.Sprintf("node %s had a corrupt copy and is fetching it again", n.Node))
		case n.Mended == 1:
			words = append(words, fmt.Sprintf("node %s had 1 corrupt chunk, repaired from %s", n.Node, source))
		case n.Mended > 1:
			words = append(words, fmt.Sprintf("node %s had %d corrupt chunks, repaired from %s", n.Node, n.Mended, source))
		}
	}
	for _, n := range c.Silent {
		words = append(words, fmt.Sprintf("node %s did not respond", n))
	}
	return strings.Join(words, "; ")
}

// CheckSnapshot scrubs a snapshot: every node verifies its copy and repairs it from the other nodes or the heap. It then reads the
// whole snapshot, as a restore would. If data is permanently lost, the result lists the affected allocations and the error is
// Corrupt.
func (sc SnapshotClient) CheckSnapshot(ctx context.Context, id string) (c CheckResult, err error) {
	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return c, err
	}
	c.Nodes, c.Silent, err = sc.checkCopies(ctx, d, id)
	if err != nil {
		return c, err
	}

	// Read the whole snapshot, with chunks from any node that has them.
	reader, err := sc.Past(ctx, id)
	if err != nil {
		return c, err
	}
	var verifyErr error
	c.Bytes, verifyErr = reader.Verify()
	code := message.CodeOf(verifyErr)
	if code != message.Missing && code != message.Corrupt { // it is intact (verifyErr is nil), or the error shows no loss
		return c, verifyErr
	}

	// Some data is unreadable, so find out what is affected.
	loss, lossErr := reader.Lost()
	// Removing the snapshot also makes its data unreadable, which is no loss. So trust the result of Lost, even its error, only
	// if the snapshot is still listed afterward.
	if _, err := sc.FindSnapshot(ctx, id); err != nil {
		return c, err
	}
	if lossErr != nil {
		return c, lossErr
	}

	c.Loss = loss
	switch k := len(loss.Allocations); {
	case len(loss.Companies) > 0:
		return c, message.Errorf(message.Corrupt, "no reachable node has an intact allocation table for companies %v", loss.Companies)
	case k == 1:
		return c, message.Errorf(message.Corrupt, "no reachable node has an intact copy of the allocation at %s", loss.Allocations[0].Address)
	case k > 1:
		return c, message.Errorf(message.Corrupt, "no reachable node has an intact copy of %d allocations, the first at %s", k, loss.Allocations[0].Address)
	case loss.Registers:
		return c, message.Errorf(message.Corrupt, "no reachable node has an intact copy of the registers")
	}
	return c, verifyErr // Lost has found nothing, so report what Verify met
}

// checkCopies has every node verify and repair its copy of a snapshot. It returns their reports, and the nodes that gave none.
// Both lists are returned with an error too.
func (sc SnapshotClient) checkCopies(
	ctx context.Context,
	d *message.Directory,
	id string,
) (reports []message.Checked, silent []message.NodeID, err error) {
	var mu sync.Mutex // guards reports, silent and failed
	var failed error
	var wg sync.WaitGroup
	// The polls only follow the nodes' work counters, so they name no snapshot.
	mon := sc.monitor(ctx, d.Present(), task{doing: "checking the copies", id: noSnapshot})
	for _, n := range d.Present() {
		wg.Go(func() {
			m := message.New(message.CHECK)
			m.Data = []byte(id)
			a, err := mon.call(ctx, n.ID, m)
			var report message.Checked
			if err == nil {
				err = json.Unmarshal(a.Data, &report)
			}

			mu.Lock()
			defer mu.Unlock()
			switch code := message.CodeOf(err); {
			case err == nil:
				reports = append(reports, report)
			case code == message.Corrupt || code == message.Busy || code == message.Forbidden:
				// The node has answered, but its check has failed or it has refused it. That fails CheckSnapshot, which then
				// does not read the snapshot. Any other error counts as silence.
				failed = err
			default:
				silent = append(silent, n.ID)
			}
		})
	}
	wg.Wait()
	mon.stop()

	slices.SortFunc(reports, func(a, b message.Checked) int { return int(a.Node) - int(b.Node) })
	slices.Sort(silent)
	if ctx.Err() != nil {
		return reports, silent, ctx.Err()
	}
	return reports, silent, failed
}
