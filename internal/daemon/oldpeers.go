package daemon

import (
	"cmp"
	"context"
	"sync"

	"dmalloc/internal/server/cluster/upgrade"
	"dmalloc/message"
)

// refuseOldPeers fails if this node's files are from before the previous release, and a running member of its cluster is too. The
// node's first start makes the files unusable for that member's release, so the check comes before any of them is changed. A peer
// that does not answer is no obstacle: if it returns with such a release, the cluster refuses it.
func (s *standalone) refuseOldPeers(ctx context.Context) error {
	if s.me.format >= message.PreviousFormat {
		return nil
	}
	prober, addresses, err := s.knownPeers()
	if err != nil {
		return err
	}

	refusals := make([]error, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			cluster, answer, err := prober.Ask(ctx, address, message.FORMAT)
			if err != nil || cluster != s.me.Settings.Cluster {
				return
			}
			supported, err := upgrade.Supported(answer)
			if err == nil && supported < message.PreviousFormat {
				refusals[i] = upgrade.TooOld("the node at " + address)
			}
		})
	}
	asking.Wait()
	return cmp.Or(refusals...)
}
