package snapshots

import (
	"context"
	"maps"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// Status describes a snapshot and how well it is replicated.
type Status struct {
	message.Snapshot
	Taken  string `json:"taken"`  // TakenMS in RFC 3339 format, in UTC
	Copies int    `json:"copies"` // copies of its least replicated company, or of its registers
	Wanted int    `json:"wanted"` // copies that each company should have
	Alone  uint64 `json:"alone"`  // the most bytes that removing it would free on any one node
	message.TableCount
	// Unanswered is the number of nodes that did not list their copies. If it is not 0, Copies is a lower bound, and is
	// UnknownCopies instead of 0.
	Unanswered int `json:"unanswered,omitempty"`
	// AloneUnknown is set while a node is still computing Alone, and with UnknownCopies. Alone is then only an estimate: the bytes
	// that the snapshot added when it was taken.
	AloneUnknown bool `json:"alone_unknown,omitempty"`
	// TotalSize is Size plus the bytes of keys, values, documents and registers. It is nil if the nodes that answered have not
	// measured all of them. They cannot measure the tables of a snapshot from data format 5.
	TotalSize *uint64 `json:"total_size,omitempty"`
}

// UnknownCopies is the value of [Status.Copies] if no complete copy was found, but a node did not answer.
const UnknownCopies = -1

// inventoryTimeout bounds a listing on slow links, where a call waits longer than it was asked to.
const inventoryTimeout = 2 * time.Second

// repairTimeout is how long nodes have to list their copies before a repair. It is long, because all nodes are busy reading
// their snapshots then. If a healthy node missed it, its copies would not count, and the repair would report the snapshot as
// lost.
const repairTimeout = time.Minute

// KeptSnapshots lists the cluster's snapshots, in the order taken or loaded, with their replication status. It asks every node.
func (sc SnapshotClient) KeptSnapshots(ctx context.Context) ([]Status, error) {
	return sc.listWithCopies(ctx, message.NoNode, rpc.StatusTimeout)
}

// TotalSize returns [Status.TotalSize] for the new snapshot s, if it has tables or registers, and otherwise nil. t counts its
// tables, and list is the method KeptSnapshots of the caller's client. The function is for the shell.
func TotalSize(
	ctx context.Context,
	list func(context.Context) ([]Status, error),
	s message.Snapshot,
	t message.TableCount,
) *uint64 {
	if t == (message.TableCount{}) && s.Registers == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	all, _ := list(ctx) // the size is optional
	if i := slices.IndexFunc(all, func(k Status) bool { return k.ID == s.ID }); i >= 0 {
		return all[i].TotalSize
	}
	return nil
}

// StatusExcept is like KeptSnapshots, but ignores the copies on one node, and waits much longer for the others. It is for
// repairs.
func StatusExcept(ctx context.Context, sc SnapshotClient, except message.NodeID) ([]Status, error) {
	return sc.listWithCopies(ctx, except, repairTimeout)
}

// listWithCopies does not count the copies of a node that does not answer within timeout.
func (sc SnapshotClient) listWithCopies(ctx context.Context, except message.NodeID, timeout time.Duration) ([]Status, error) {
	d, err := sc.rpc.Decided(ctx)
	// If the directory (company 0) is down and the caller accepts gaps, use the cached copy, which may lack the latest
	// snapshots.
	if err != nil && listing.From(ctx).Skip(0) {
		d = sc.rpc.Directory()
		err = nil
	}
	if err != nil || len(d.Snapshots) == 0 {
		return []Status{}, err
	}

	// timeout applies to each call, and limited to the listing as a whole.
	limited, cancel := sc.rpc.WithTimeout(ctx, max(timeout, inventoryTimeout))
	defer cancel()
	inventory := sc.inventory(limited, d, timeout)
	if except != message.NoNode {
		inventory[except] = []message.Copy{} // empty, because nil would mean that the node has not answered
	}
	return summarizeCopies(d, inventory), ctx.Err()
}

// summarizeCopies computes the status of each snapshot from the nodes' inventory. inventory lists the copies on each node, by
// node ID, and has nil for a node that has not answered.
func summarizeCopies(d *message.Directory, inventory [][]message.Copy) []Status {
	all := make([]Status, len(d.Snapshots))
	silent := slices.DeleteFunc(d.Present(), func(n message.Node) bool { return inventory[n.ID] != nil })
	for i, s := range d.Snapshots {
		all[i] = summarize(d, s, inventory, len(silent))
	}
	return all
}

// summarize computes the status of one snapshot. silent is the number of nodes that are missing from the inventory.
func summarize(d *message.Directory, s message.Snapshot, inventory [][]message.Copy, silent int) Status {
	status := Status{
		Snapshot:   s,
		Taken:      time.UnixMilli(s.TakenMS).UTC().Format(time.RFC3339),
		Wanted:     min(ring.CompanyFactor(d), len(d.Present())),
		Unanswered: silent,
	}

	// A part is one company of the snapshot, or its registers.
	copiesOfPart := map[message.CompanyID]int{}
	valueSizes := map[message.CompanyID]uint64{} // for each part that a node has measured: the bytes outside allocations
	measuring := false                           // some node is still computing Alone
	for _, copies := range inventory {
		at := slices.IndexFunc(copies, func(c message.Copy) bool { return c.ID == s.ID })
		if at < 0 {
			continue
		}
		c := &copies[at]
		status.Alone = max(status.Alone, c.Alone)
		measuring = measuring || c.AloneUnknown
		status.TableCount = c.TableCount
		maps.Copy(valueSizes, c.ValueSizes)
		for _, part := range c.Companies {
			copiesOfPart[part]++
		}
	}
	parts := s.Companies
	if s.Registers > 0 {
		parts++
	}

	// The total size is known if every part has been measured, or if the snapshot has nothing but allocations.
	tablesCounted := len(copiesOfPart) > 0 // so a TableCount of zero means "no tables"
	onlyAllocations := tablesCounted && status.TableCount == message.TableCount{} && s.Registers == 0
	if len(valueSizes) >= parts || onlyAllocations {
		status.TotalSize = new(s.Size)
		for _, size := range valueSizes {
			*status.TotalSize += size
		}
	}

	// The snapshot has as many copies as its least replicated part, and none if a part is missing.
	if len(copiesOfPart) >= parts {
		status.Copies = len(d.Nodes) // an upper bound, from which to take the minimum
		for _, n := range copiesOfPart {
			status.Copies = min(status.Copies, n)
		}
	}
	if silent > 0 && status.Copies == 0 {
		status.Copies = UnknownCopies
	}
	if measuring || status.Copies == UnknownCopies {
		status.Alone = s.Added
		status.AloneUnknown = true
	}
	return status
}
