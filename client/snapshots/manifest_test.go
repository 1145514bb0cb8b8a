package snapshots

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// storingNodes are nodes that store company 1 at once, except for the silent ones, which never answer.
type storingNodes struct {
	silent map[message.NodeID]bool
}

func (b storingNodes) answer(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	if !b.silent[n] {
		a := m.Answer(message.Done, "")
		a.Data = message.JSON(message.Copy{Companies: []message.CompanyID{1}})
		return a, nil
	}
	return rpctest.Silence(ctx)
}

// A node that is cut off does not delay a snapshot that majorities have stored.
func TestStoreDoesNotWaitForSilentMinority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 3, Replicas: 3, Companies: 1, Memory: 1 << 30}, make([]string, 3))
		sc := clientOf(storingNodes{silent: map[message.NodeID]bool{0: true}})
		cut, begin := consistentCut{dir: d, companies: d.Companies[1:2]}, time.Now()
		if underReplicated := sc.broadcastManifest(t.Context(), cut, nil); len(underReplicated) > 0 || time.Since(begin) != storeGrace {
			t.Errorf("after %v of simulated time, companies %v lack a majority", time.Since(begin), underReplicated)
		}
		sc = clientOf(storingNodes{silent: map[message.NodeID]bool{0: true, 1: true}})
		if underReplicated := sc.broadcastManifest(t.Context(), cut, nil); len(underReplicated) != 1 {
			t.Errorf("one copy of three: companies %v lack a majority", underReplicated)
		}
	})
}
