package snapshots

import (
	"context"
	"slices"
	"time"

	"dmalloc/message"
)

// Status is a snapshot with what the nodes have of it.
type Status struct {
	message.Snapshot
	Taken  string `json:"taken"`  // TakenMS as RFC 3339 has it, in UTC
	Copies int    `json:"copies"` // that there are at least of each of its companies
	Wanted int    `json:"wanted"` // copies that each should have
	Alone  uint64 `json:"alone"`  // bytes that removing it frees, on the node where that is most
}

// inventoryTimeout is how long nodes have to say what they have: those that are silent count as having nothing.
const inventoryTimeout = 2 * time.Second

// KeptSnapshots lists the snapshots of the cluster, the oldest first, and asks every node what it has of them.
func (sc SnapshotClient) KeptSnapshots(ctx context.Context) ([]Status, error) {
	return sc.listWithCopies(ctx, message.NoNode)
}

// StatusExcept is KeptSnapshots without what one node has.
func StatusExcept(ctx context.Context, sc SnapshotClient, except message.NodeID) ([]Status, error) {
	return sc.listWithCopies(ctx, except)
}

func (sc SnapshotClient) listWithCopies(ctx context.Context, except message.NodeID) ([]Status, error) {
	d, err := sc.backend.Decided(ctx)
	if err != nil || len(d.Snapshots) == 0 {
		return []Status{}, err
	}
	limited, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	inventory := sc.inventory(limited, d)
	if except != message.NoNode {
		inventory[except] = nil
	}
	return summarizeCopies(d, inventory), ctx.Err()
}

// summarizeCopies counts what nodes say that they have.
func summarizeCopies(d *message.Directory, inventory [][]message.Copy) []Status {
	all := make([]Status, len(d.Snapshots))
	for i, s := range d.Snapshots {
		k := Status{Snapshot: s, Taken: time.UnixMilli(s.TakenMS).UTC().Format(time.RFC3339), Wanted: min(d.Settings.Replicas, len(d.Present()))}
		has := map[message.CompanyID]int{}
		for _, copies := range inventory {
			at := slices.IndexFunc(copies, func(c message.Copy) bool { return c.ID == s.ID })
			if at < 0 {
				continue
			}
			k.Alone = max(k.Alone, copies[at].Alone)
			for _, c := range copies[at].Companies {
				has[c]++
			}
		}
		if len(has) >= s.Companies {
			k.Copies = len(d.Nodes)
			for _, n := range has {
				k.Copies = min(k.Copies, n)
			}
		}
		all[i] = k
	}
	return all
}
