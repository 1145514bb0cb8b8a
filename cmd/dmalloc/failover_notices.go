package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

const (
	maxFailoversShown = 4                // companies that a notice names
	eventsWait        = 10 * time.Second // how long one request for the launcher's events waits for a new one
	eventsRetryDelay  = time.Second
)

// reportFailovers reports the new leaders after each node crash, as the shell does after `kill`. The launcher has already reported the crash
// itself. It returns when ctx ends.
func reportFailovers(ctx context.Context, launcher *launcher.Launcher, heap *client.Heap, say func(string)) {
	last := uint64(0) // the number of the last event seen; Chronicle returns the launcher's events after it
	for ctx.Err() == nil {
		events, err := launcher.Chronicle(ctx, last, eventsWait)
		if err != nil {
			select {
			case <-time.After(eventsRetryDelay):
			case <-ctx.Done():
			}
			continue
		}

		for _, event := range events {
			last = event.Number
			if event.What != message.NodeDied || event.Node == nil {
				continue
			}

			// Wait until the companies that the node led have new leaders.
			short, cancel := context.WithTimeout(ctx, commandTimeout(heap))
			failover := heap.TookOver(short, *event.Node, time.UnixMilli(event.AtMS))
			text := describeFailover(failover)
			cancel()
			if text != "" && ctx.Err() == nil {
				say(text)
			}
		}
	}
}

// describeFailover describes a failover in one line. It returns "" if the node led no company.
func describeFailover(f client.Failover) string {
	var words []string
	for _, x := range f.TookOver {
		words = append(words, fmt.Sprintf("node %s leads %s after %.2f s", x.Node, x.Company.Name(), float64(x.GapMS)/1000))
	}
	for _, c := range f.WithoutLeader {
		words = append(words, "no new leader of "+c.Name()+" was seen (run `status` for details)")
	}
	if more := len(words) - maxFailoversShown; more > 0 {
		words = append(words[:maxFailoversShown], fmt.Sprintf("%d more companies (run `leaders` to list them)", more))
	}
	return strings.Join(words, "; ")
}

// commandTimeout returns the default time limit of a command in a cluster.
func commandTimeout(heap *client.Heap) time.Duration { return admin.Timeout(heap.AdminClient) }
