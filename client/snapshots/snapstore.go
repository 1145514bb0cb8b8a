package snapshots

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/message"
)

// storeGrace is how long a snapshot waits for the remaining nodes once majorities have stored it. A node that misses
// STORE fetches the snapshot when it finds it in the directory.
const storeGrace = time.Second

// storeEverywhere sends a snapshot's record to all nodes. It returns the companies that fewer than a majority of their
// owners have stored.
func (h SnapshotClient) storeEverywhere(ctx context.Context, s stillness, record []byte) (thin []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type reply struct {
		node message.NodeID
		copy message.Copy
	}
	nodes := s.d.Present()
	replies := make(chan reply, len(nodes))
	for _, n := range nodes {
		go func() { // ends with ctx
			r := reply{node: n.ID}
			m := message.New(message.STORE)
			m.Token, m.Data = s.token, record
			if a, err := h.backend.Call(ctx, n.ID, m, storeWait); err == nil && a.Status == message.Done {
				_ = json.Unmarshal(a.Data, &r.copy) // an unreadable reply counts as no copy
			}
			replies <- r
		}()
	}
	copies := make([]message.Copy, len(s.d.Nodes))
	var grace *time.Timer
	for range nodes {
		r := <-replies
		copies[r.node] = r.copy
		if thin = withoutMajority(s.of, copies); len(thin) == 0 && grace == nil {
			grace = time.AfterFunc(storeGrace, cancel)
			defer grace.Stop()
		}
	}
	return thin
}

// withoutMajority lists the companies of which at most half of the voting owners have a copy.
func withoutMajority(companies []message.Company, copies []message.Copy) (thin []string) {
	for _, c := range companies {
		have, voters := 0, 0
		for _, o := range c.Owners {
			if o.Joining {
				continue
			}
			if voters++; slices.Contains(copies[o.Node].Companies, c.ID) {
				have++
			}
		}
		if 2*have <= voters {
			thin = append(thin, c.ID.String())
		}
	}
	return thin
}
