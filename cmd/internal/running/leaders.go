package running

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/launcher"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// leadersWait is how long a start waits for companies that may still elect a leader.
const leadersWait = time.Minute

// AwaitLeaders waits until the cluster is ready, and reports its progress to say. It returns a description of the companies that
// still have no leader, or "" if there are none. The only error is that ctx was canceled.
func (c *Cluster) AwaitLeaders(ctx context.Context, say func(string)) (leaderless string, err error) {
	leaderless, err = waitForLeaders(ctx, c.Heap, c.Launcher, say)
	if err != nil || leaderless != "" {
		return leaderless, err
	}
	if c.IsNew {
		waitForDirectoryOwners(ctx, c.Heap, c.Launcher.Directory(), say)
	}
	c.Launcher.UpgradeOwnNodes(ctx)
	return "", nil
}

// waitForLeaders waits until every company has a leader, except those that cannot elect one because too many of their
// owners are dead, or until leadersWait has passed.
func waitForLeaders(ctx context.Context, heap *client.Heap, launcher *launcher.Launcher, say func(string)) (string, error) {
	limited, cancel := context.WithTimeout(ctx, leadersWait)
	defer cancel()

	leaderless := "no node has reported a leader"
	for {
		asked := time.Now()
		if companies, err := heap.Companies(limited); err == nil {
			nodes, _ := launcher.Nodes(limited) // without them, no node counts as dead
			hasLeader := func(c client.Company) bool { return c.Leader != nil }
			without := slices.DeleteFunc(slices.Clone(companies), hasLeader)
			leaderless = describeLeaderless(without)

			worthWaiting := func(c client.Company) bool { return mayElect(c.Owners, nodes) }
			if !slices.ContainsFunc(without, worthWaiting) {
				return leaderless, nil
			}
			say(fmt.Sprintf("%d of %d companies have a leader", len(companies)-len(without), len(companies)))
		}

		// Slow answers mean that the nodes are busy, and each query delays them further. So pause for twice as long as this one
		// took.
		pause := max(20*time.Millisecond, 2*time.Since(asked))
		select {
		case <-time.After(pause):
		case <-limited.Done():
			if ctx.Err() != nil {
				return "", errors.New("canceled")
			}
			return leaderless, nil
		}
	}
}

// waitForDirectoryOwners waits until the directory of a new cluster has all its owners, so that the first `status` is healthy. The
// directory starts on at most five nodes, and with --learn it then grows to all of them.
func waitForDirectoryOwners(ctx context.Context, heap *client.Heap, d *message.Directory, say func(string)) {
	ctx, cancel := context.WithTimeout(ctx, leadersWait)
	defer cancel()

	// Count the owners that company 0 still lacks, taking every node to be alive.
	everyNode := func(message.NodeID) bool { return true }
	for client.Lacking(d, 0, everyNode) > 0 {
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return
		}
		say("adding the remaining nodes to the directory")
		d = CurrentDirectory(ctx, heap)
	}
}

// CurrentDirectory returns the directory as the nodes have it, or the cached one if none answers.
func CurrentDirectory(ctx context.Context, heap *client.Heap) *message.Directory {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	d, _ := heap.Directory(ctx)
	return d
}

// mayElect reports whether a majority of the owners is not known to be dead.
func mayElect(owners []message.NodeID, nodes []client.Node) bool {
	dead := 0
	for _, n := range nodes {
		if n.State == launcher.Dead && slices.Contains(owners, n.ID) {
			dead++
		}
	}
	return 2*dead < len(owners)
}

func describeLeaderless(companies []client.Company) string {
	var ids []string
	for _, c := range companies {
		ids = append(ids, c.ID.String())
	}
	switch len(ids) {
	case 0:
		return ""
	case 1:
		return "company " + ids[0] + " has no leader"
	}
	return "companies " + strings.Join(ids, ", ") + " have no leader"
}

// statusWait bounds one query for the directory's leader, since a paused node never responds.
const statusWait = 5 * time.Second

// LeaderlessOwners returns the directory's owners while it has no leader, and nil if it has one or if that is unknown.
func (c *Cluster) LeaderlessOwners(ctx context.Context) []message.NodeID {
	heap := c.sharedHeap.Load()
	if heap == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	companies, err := heap.Companies(ctx)
	if err != nil || len(companies) == 0 || companies[0].Leader != nil { // the first company is the directory
		return nil
	}
	return companies[0].Owners
}
