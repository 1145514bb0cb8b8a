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
	spaceEvery = 2 * time.Second        // between two looks at the addresses
	spaceMost  = 64                     // companies that are looked at each time; in larger clusters they take turns
	spaceWait  = 500 * time.Millisecond // for an answer
	spaceFirst = 200 * time.Millisecond // the same, for a single picture
)

// layouts asks the leaders how full their companies' addresses are. Companies that did not answer are missing.
func (h AdminClient) layouts(ctx context.Context, leaders []ledBy) map[message.CompanyID]picture.Space {
	all := map[message.CompanyID]picture.Space{}
	var (
		wait sync.WaitGroup
		mu   sync.Mutex // guards all
	)
	for _, l := range leaders {
		wait.Go(func() {
			m := message.New(message.SPACE)
			m.Company = l.company
			a, err := h.backend.Call(ctx, l.node, m, spaceWait)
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

// ledBy says who leads a company.
type ledBy struct {
	company message.CompanyID
	node    message.NodeID
}

// leadersIn lists those of a picture, by company. The directory has no addresses, and is left out.
func leadersIn(s *picture.State) []ledBy {
	all := []ledBy{}
	for i := range s.Companies {
		if c := &s.Companies[i]; c.ID != 0 && c.Leader != nil {
			all = append(all, ledBy{c.ID, *c.Leader})
		}
	}
	return all
}

// turn chooses at most spaceMost companies, those that follow one company first, and says which is the last.
func turn(all []ledBy, after message.CompanyID) (some []ledBy, last message.CompanyID) {
	i, _ := slices.BinarySearchFunc(all, after+1, func(l ledBy, c message.CompanyID) int { return cmp.Compare(l.company, c) })
	some = slices.Concat(all[i:], all[:i])
	some = some[:min(len(some), spaceMost)]
	if len(some) > 0 {
		last = some[len(some)-1].company
	}
	return some, last
}

// survey looks at the addresses again and again, while somebody watches.
func (w *witness) survey(ctx context.Context) {
	select {
	case <-w.first:
	case <-ctx.Done():
	}
	for last := message.CompanyID(0); ctx.Err() == nil; wait.Sleep(ctx, spaceEvery) {
		w.mu.Lock()
		now := w.leaders
		w.mu.Unlock()
		var some []ledBy
		some, last = turn(now, last)
		all := w.heap.layouts(ctx, some)
		w.mu.Lock()
		maps.Copy(w.spaces, all)
		w.mu.Unlock()
	}
}
