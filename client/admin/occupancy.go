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
		wait sync.WaitGroup
		mu   sync.Mutex // guards all
	)
	for _, l := range leaders {
		wait.Go(func() {
			m := message.New(message.SPACE)
			m.Company = l.company
			a, err := ac.backend.Call(ctx, l.node, m, occupancyTimeout)
			var s picture.Space
			if err != nil || a.Status != message.Done || json.Unmarshal(a.Data, &s) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all[l.company] = s
		})
	}
	wait.Wait()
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
func nextBatch(all []companyLeader, after message.CompanyID) (some []companyLeader, last message.CompanyID) {
	i, _ := slices.BinarySearchFunc(all, after+1, func(l companyLeader, c message.CompanyID) int { return cmp.Compare(l.company, c) })
	some = slices.Concat(all[i:], all[:i])
	some = some[:min(len(some), occupancyBatch)]
	if len(some) > 0 {
		last = some[len(some)-1].company
	}
	return some, last
}

// pollOccupancy refreshes the occupancy periodically. It starts after the first picture, which says who the leaders are.
func (col *collector) pollOccupancy(ctx context.Context) {
	select {
	case <-col.firstPicture:
	case <-ctx.Done():
	}
	for last := message.CompanyID(0); ctx.Err() == nil; wait.Sleep(ctx, occupancyInterval) {
		col.mu.Lock()
		now := col.leaders
		col.mu.Unlock()
		var some []companyLeader
		some, last = nextBatch(now, last)
		all := col.admin.queryOccupancy(ctx, some)
		col.mu.Lock()
		maps.Copy(col.occupancy, all)
		col.mu.Unlock()
	}
}
