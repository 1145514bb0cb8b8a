package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	occupancyInterval    = 2 * time.Second        // between two batches
	occupancyBatch       = 64                     // companies per batch; larger clusters are covered round-robin
	occupancyTimeout     = 500 * time.Millisecond // for one reply
	occupancyOnceTimeout = 200 * time.Millisecond // for all replies to a single Picture
)

// queryOccupancy asks the leaders which parts of their companies' address ranges are allocated. Companies that do not answer
// are left out.
func (ac AdminClient) queryOccupancy(ctx context.Context, leaders []companyLeader) map[message.CompanyID]picture.Space {
	all := map[message.CompanyID]picture.Space{}
	var (
		wg sync.WaitGroup
		mu sync.Mutex // guards all
	)
	for _, l := range leaders {
		wg.Go(func() {
			m := message.New(message.SPACE)
			m.Company = l.company
			reply, err := ac.rpc.Call(ctx, l.node, m, occupancyTimeout)
			if err != nil || reply.Status != message.Done {
				return
			}
			var s picture.Space
			if err := json.Unmarshal(reply.Data, &s); err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			all[l.company] = s
		})
	}
	wg.Wait()
	return all
}

// companyLeader pairs a company with its leader.
type companyLeader struct {
	company message.CompanyID
	node    message.NodeID
}

// leadersIn returns the leaders in s, sorted by company. It leaves out the directory, which has no address range.
func leadersIn(s *picture.State) []companyLeader {
	all := []companyLeader{}
	for i := range s.Companies {
		if c := &s.Companies[i]; c.ID != 0 && c.Leader != nil {
			all = append(all, companyLeader{c.ID, *c.Leader})
		}
	}
	return all
}

// nextBatch returns up to occupancyBatch companies in round-robin order, starting with the one that follows after. last is
// the value of after for the next call.
func nextBatch(all []companyLeader, after message.CompanyID) (batch []companyLeader, last message.CompanyID) {
	start, _ := slices.BinarySearchFunc(all, after+1, func(l companyLeader, c message.CompanyID) int {
		return cmp.Compare(l.company, c)
	})
	batch = slices.Concat(all[start:], all[:start]) // wrap around
	batch = batch[:min(len(batch), occupancyBatch)]
	if len(batch) > 0 {
		last = batch[len(batch)-1].company
	}
	return batch, last
}

// pollOccupancy refreshes the occupancy periodically. It starts after the first picture, which says who the leaders are.
func (col *collector) pollOccupancy(ctx context.Context) {
	select {
	case <-col.firstPicture:
	case <-ctx.Done():
	}

	var last message.CompanyID
	for ctx.Err() == nil {
		col.mu.Lock()
		leaders := col.leaders
		col.mu.Unlock()

		var batch []companyLeader
		batch, last = nextBatch(leaders, last)
		spaces := col.admin.queryOccupancy(ctx, batch)

		col.mu.Lock()
		maps.Copy(col.occupancy, spaces)
		col.mu.Unlock()
		wait.Sleep(ctx, occupancyInterval)
	}
}
