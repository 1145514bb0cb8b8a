package node_test

import (
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
)

// STATS and /metrics include the counters of every package, each name once.
func TestCounters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.New(t, 1, testcluster.ReplaceAfter(time.Minute)).Any()
		seen := map[string]bool{}
		for _, c := range n.Counters() {
			if seen[c.Name] {
				t.Errorf("%s is there twice", c.Name)
			}
			seen[c.Name] = true
		}
		if !seen["gossip_packets_sent"] || !seen["leases_granted"] {
			t.Errorf("the counters of some packages are missing: %v", seen)
		}
		var metrics strings.Builder
		n.WriteMetrics(&metrics)
		if !strings.Contains(metrics.String(), "dmalloc_gossip_packets_sent_total ") {
			t.Error("the metrics lack the gossip counter")
		}
	})
}
