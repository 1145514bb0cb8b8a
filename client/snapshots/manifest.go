package snapshots

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// storeGrace is how long a snapshot waits for the remaining nodes once majorities have stored it. A node that misses
// STORE fetches the snapshot when it finds it in the directory.
const storeGrace = time.Second

// broadcastManifest sends a snapshot's manifest, whose encoding is record, to all nodes. It returns the companies in which no
// majority of the owners has stored it.
func (sc SnapshotClient) broadcastManifest(
	ctx context.Context,
	s consistentCut,
	record []byte,
) (underReplicated []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type reply struct {
		node message.NodeID
		copy message.Copy
	}

	nodes := s.dir.Present()
	id := image.Piece{Kind: image.List, Body: record}.Name().String()
	mon := sc.monitor(ctx, nodes, task{doing: "storing the snapshot", id: id, token: s.token})
	defer mon.stop()

	parts := s.companies
	q := message.StoreRequest{Step: message.StoreManifest, Token: s.token}
	// The registers count as one more part, which the directory's owners must store. They fetch them from Source before they
	// reply.
	if s.registers.set != nil {
		parts = append([]message.Company{*s.dir.Company(message.RegisterPart)}, parts...)
		q.HasSource = true
		q.Source = s.registers.upload.node
	}

	replies := make(chan reply, len(nodes))
	for _, n := range nodes {
		go func() { // ends with ctx
			r := reply{node: n.ID}
			m := message.New(message.STORE)
			m.Data = record
			message.Set(m, q)
			if a, err := mon.call(ctx, n.ID, m); err == nil {
				_ = json.Unmarshal(a.Data, &r.copy) // an unreadable reply counts as no copy
			}
			replies <- r
		}()
	}

	// Collect the replies. Each one lists the parts that its node now stores. Once every part has a majority, the grace timer
	// cancels the requests that are still open, so the loop always gets a reply for each node.
	copies := make([]message.Copy, len(s.dir.Nodes))
	var grace *time.Timer
	for range nodes {
		r := <-replies
		copies[r.node] = r.copy
		underReplicated = withoutMajority(parts, copies)
		if len(underReplicated) == 0 && grace == nil {
			grace = time.AfterFunc(storeGrace, cancel)
			defer grace.Stop()
		}
	}
	return underReplicated
}

// withoutMajority lists the companies of which at most half of the voting owners have a copy.
func withoutMajority(companies []message.Company, copies []message.Copy) (underReplicated []string) {
	for _, c := range companies {
		have, voters := 0, 0
		for _, o := range c.Owners {
			if o.Joining {
				continue
			}
			voters++
			if slices.Contains(copies[o.Node].Companies, c.ID) {
				have++
			}
		}
		if 2*have <= voters {
			underReplicated = append(underReplicated, c.ID.String())
		}
	}
	return underReplicated
}
