package resources

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// confirmTimeout is how long an estimate waits for a company's leader. It is enough for an election.
const confirmTimeout = 2 * time.Second

// usage returns the current usage of all companies, unless one of them is unavailable.
func (s *Service) usage(ctx context.Context) (used ring.Usage, ok bool) {
	if len(s.unconfirmed(ctx)) > 0 {
		return nil, false
	}
	companies, err := s.host.Heap().Companies(ctx)
	return admin.Usage(companies), err == nil
}

// EstimateUsage returns the usage of all companies, and reuses a result that is younger than maxAge. One unavailable company must not
// prevent the repair of the others, so a company whose usage is unknown counts as full. Only the placement task may call it.
func (s *Service) EstimateUsage(maxAge time.Duration) ring.Usage {
	if time.Since(s.measured) >= maxAge {
		s.estimate = s.estimateUsage(s.host.Context())
		s.measured = time.Now()
	}
	return s.estimate
}

// estimateUsage measures the usage of all companies for EstimateUsage. It returns nil if it cannot list them.
func (s *Service) estimateUsage(ctx context.Context) ring.Usage {
	brief, cancel := wait.Within(ctx, confirmTimeout)
	defer cancel()
	unconfirmed := s.unconfirmed(brief)
	companies, err := s.host.Heap().Companies(ctx)
	if err != nil {
		return nil
	}

	used := admin.Usage(companies)
	for _, c := range companies {
		// A company without a majority cannot grow, so a surviving owner knows what it stores, unless it is still loading its
		// state.
		frozen := c.Alive > 0 && 2*c.Alive <= len(c.Owners) && !c.Loading
		if unconfirmed[c.ID] && !frozen {
			used[c.ID] = max(used[c.ID], c.Capacity)
		}
	}
	return used
}

// unconfirmed returns the companies that do not answer a read. A read waits until the leader has applied its log. Before that, the
// company would report too little.
func (s *Service) unconfirmed(ctx context.Context) map[message.CompanyID]bool {
	var mu sync.Mutex
	var reads sync.WaitGroup
	failed := map[message.CompanyID]bool{}
	for _, c := range s.host.Directory().Companies[1:] { // all but company 0, the directory
		reads.Go(func() {
			a, err := s.host.Heap().RPC.Forward(ctx, c.ID, message.New(message.LOOK))
			if err != nil || a.Err() != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[c.ID] = true
			}
		})
	}
	reads.Wait()
	return failed
}
