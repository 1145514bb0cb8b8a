package snapshots

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// loadingCluster has one company on three nodes, of which the first few answer. With a majority, it has a leader from ready on.
type loadingCluster struct {
	answering message.NodeID
	ready     time.Time
	elected   time.Time // until then, the directory has no leader
	failing   bool      // until ready, the founders fail to start
}

func (c loadingCluster) client() SnapshotClient {
	return New(rpctest.New(threeOwners(), c.answer), Contents{})
}

func threeOwners() *message.Directory {
	owners := []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 3}}
	return &message.Directory{Nodes: []message.Node{{ID: 0}, {ID: 1}, {ID: 2}}, Companies: []message.Company{{Owners: owners}, {ID: 1, Owners: owners, Image: "seed", Founders: make([]message.Founder, 3)}}}
}

func (c loadingCluster) answer(_ context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	if n >= c.answering {
		return nil, message.Errorf(message.Unavailable, "node %s is down", n)
	}
	if m.Op == message.DIRECTORY && time.Now().Before(c.elected) {
		return m.Answer(message.NotLeader, ""), nil
	}
	if m.Op == message.DIRECTORY {
		return &message.Message{Data: message.JSON(threeOwners())}, nil
	}
	s := message.NodeStatus{TimeMS: time.Now().UnixMilli()}
	if c.answering > 1 && time.Now().After(c.ready) {
		s.Replicas = []message.ReplicaStatus{{Company: 1, Replica: uint64(n) + 1, Leader: new(message.NodeID)}}
	} else if c.failing {
		s.Unstarted = []message.ReplicaStatus{{Company: 1, Replica: uint64(n) + 1, State: "no seed"}}
	}
	return &message.Message{Status: message.Done, Data: message.JSON(s)}, nil
}

func TestRestoreWaitsOnlyWhileItCanAdvance(t *testing.T) {
	for answering, want := range map[message.NodeID]message.Code{2: message.Done, 1: message.Timeout} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c := loadingCluster{answering: answering, ready: time.Now().Add(10 * time.Second)}
			err := c.client().awaitServing(wait.WithStepTimeout(ctx, time.Second), &message.Directory{})
			if message.CodeOf(err) != want || ctx.Err() != nil {
				t.Errorf("with %d nodes: %v (context: %v)", answering, err, ctx.Err())
			}
		})
	}
}

func TestRestoreOutlastsAnElectionOfTheDirectory(t *testing.T) {
	for answering, want := range map[message.NodeID]message.Code{2: message.Done, 1: message.Unavailable} {
		synctest.Test(t, func(t *testing.T) {
			c := loadingCluster{answering: answering, ready: time.Now().Add(20 * time.Second), elected: time.Now().Add(10 * time.Second)}
			err := c.client().awaitServing(wait.WithStepTimeout(t.Context(), time.Second), threeOwners())
			if message.CodeOf(err) != want || err != nil && !strings.Contains(err.Error(), "the snapshot was restored") {
				t.Errorf("with %d nodes: %v", answering, err)
			}
		})
	}
}

func TestRestoreReportsOnlyLastingFailures(t *testing.T) {
	for _, x := range []struct {
		failure, timeout time.Duration
		want             message.Code
	}{
		{5 * time.Second, time.Hour, message.Done},
		{5 * time.Second, time.Second, message.Unavailable},
		{time.Minute, time.Hour, message.Unavailable},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), x.timeout)
			defer cancel()
			err := loadingCluster{answering: 3, ready: time.Now().Add(x.failure), failing: true}.client().awaitServing(ctx, threeOwners())
			if message.CodeOf(err) != x.want || err != nil && !strings.Contains(err.Error(), "no seed") {
				t.Errorf("%+v: %v", x, err)
			}
		})
	}
}
