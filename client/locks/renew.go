package locks

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
)

// slowLinkCheck is how often a renewal that has no reply yet checks whether a slow link is the reason.
const slowLinkCheck = 100 * time.Millisecond

// renewPromptly is RenewLock for a Handle. If the request waits behind large messages on a slow link, it sends a second one through
// Config.RenewalStore. It does no harm if both are applied.
func (lc LockClient) renewPromptly(ctx context.Context, name string, token uint64, ttl time.Duration) error {
	ctx, finish := context.WithCancel(ctx)
	var second sync.WaitGroup
	secondSucceeded := false
	second.Go(func() {
		other, needed := lc.awaitRenewalLink(ctx)
		if needed && other.RenewLock(ctx, name, token, ttl) == nil {
			secondSucceeded = true
			finish()
		}
	})

	err := lc.RenewLock(ctx, name, token, ttl)
	finish()
	second.Wait()
	if secondSucceeded {
		return nil
	}
	return err
}

// awaitRenewalLink returns a client that uses the renewal link, as soon as one is needed. It reports false if ctx ends first.
func (lc LockClient) awaitRenewalLink(ctx context.Context) (_ LockClient, needed bool) {
	for lc.shared.renewalStore != nil && wait.Sleep(ctx, slowLinkCheck) {
		if store := lc.shared.renewalStore(); store != nil {
			return LockClient{store, lc.shared}, true
		}
	}
	return LockClient{}, false
}
