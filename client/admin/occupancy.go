package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/picture"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	occupancyInterval    = 2 * time.Second        // between two looks at the addresses
	occupancyBatch       = 64                     // companies that are looked at each time; in larger clusters they take turns
	occupancyTimeout     = 500 * time.Millisecond // for an answer
	occupancyOnceTimeout = 200 * time.Millisecond // the same, for a single picture
)

// queryOccupancy asks the leaders how full their companies' addresses are. Companies that did not answer are missing.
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

// companyLeader says who leads a company.
type companyLeader struct {
	company message.CompanyID
	node    message.NodeID
}

// leadersIn lists those of a picture, by company. The directory has no addresses, and is left out.
func leadersIn(s *picture.State) []companyLeader {
	all := []companyLeader{}
	for i := range s.Companies {
		if c := &s.Companies[i]; c.ID != 0 && c.Leader != nil {
			all = append(all, companyLeader{c.ID, *c.Leader})
		}
	}
	return all
}

// nextBatch chooses at most spaceMost companies, those that follow one company first, and says which is the last.
func nextBatch(all []companyLeader, after message.CompanyID) (some []companyLeader, last message.CompanyID) {
	i, _ := slices.BinarySearchFunc(all, after+1, func(l companyLeader, c message.CompanyID) int { return cmp.Compare(l.company, c) })
	some = slices.Concat(all[i:], all[:i])
	some = some[:min(len(some), occupancyBatch)]
	if len(some) > 0 {
		last = some[len(some)-1].company
	}
	return some, last
}

// pollOccupancy looks at the addresses again and again, while somebody watches.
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
