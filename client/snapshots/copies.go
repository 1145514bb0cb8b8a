package snapshots

import (
	"context"
	"slices"
	"time"

	"dmalloc/message"
)

// KeptSnapshot is a snapshot with what the nodes have of it.
type KeptSnapshot struct {
	message.Snapshot
	Taken  string `json:"taken"`  // TakenMS as RFC 3339 has it, in UTC
	Copies int    `json:"copies"` // that there are at least of each of its companies
	Wanted int    `json:"wanted"` // copies that each should have
	Alone  uint64 `json:"alone"`  // bytes that removing it frees, on the node where that is most
}

// copiesMost is how long nodes have to say what they have: those that are silent count as having nothing.
const copiesMost = 2 * time.Second

// KeptSnapshots lists the snapshots of the cluster, the oldest first, and asks every node what it has of them.
func (h SnapshotClient) KeptSnapshots(ctx context.Context) ([]KeptSnapshot, error) {
	return h.kept(ctx, message.NoNode)
}

// KeptElsewhere is KeptSnapshots without what one node has.
func KeptElsewhere(ctx context.Context, h SnapshotClient, but message.NodeID) ([]KeptSnapshot, error) {
	return h.kept(ctx, but)
}

func (h SnapshotClient) kept(ctx context.Context, but message.NodeID) ([]KeptSnapshot, error) {
	d, err := h.backend.Decided(ctx)
	if err != nil || len(d.Snapshots) == 0 {
		return []KeptSnapshot{}, err
	}
	ask, cancel := context.WithTimeout(ctx, copiesMost)
	defer cancel()
	said := h.copies(ask, d)
	if but != message.NoNode {
		said[but] = nil
	}
	return copiesOf(d, said), ctx.Err()
}

// copiesOf counts what nodes say that they have.
func copiesOf(d *message.Directory, said [][]message.Copy) []KeptSnapshot {
	all := make([]KeptSnapshot, len(d.Snapshots))
	for i, s := range d.Snapshots {
		k := KeptSnapshot{Snapshot: s, Taken: time.UnixMilli(s.TakenMS).UTC().Format(time.RFC3339), Wanted: min(d.Settings.Replicas, len(d.Present()))}
		has := map[message.CompanyID]int{}
		for _, copies := range said {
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
