package stats

import (
	"dmalloc/internal/server/observe/metrics"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestRepairsCountEachCaseOnce(t *testing.T) {
	var counts Repairs
	for _, step := range []struct {
		number uint64
		stage  message.RepairStage
		first  bool
	}{
		{1, message.Reloading, true},
		{2, message.Reloading, true}, // in another company, while the first is open
		{1, message.Replacing, false},
		{2, message.Reloaded, false},
	} {
		first := counts.Record(message.Repair{Number: step.number, FoundBy: message.FoundByScrub, Stage: step.stage})
		if first != step.first {
			t.Errorf("Record(case %d, %s) = %v, want %v", step.number, step.stage, first, step.first)
		}
	}

	var all metrics.Samples
	counts.AddMetrics(&all, []message.Repair{{Stage: message.Replacing}, {Stage: message.Reloaded}})
	out, _ := all.Text()
	for _, want := range []string{
		`dmalloc_damage_found_total{by="scrub"} 2`,
		`dmalloc_damage_found_total{by="read"} 0`,
		`dmalloc_repairs_total{method="reloaded"} 1`,
		`dmalloc_repairs_total{method="replaced"} 0`,
		`dmalloc_replicas_damaged{stage="reloading"} 0`,
		`dmalloc_replicas_damaged{stage="replacing"} 1`,
	} {
		if !strings.Contains(string(out), want+"\n") {
			t.Errorf("the metrics lack %s:\n%s", want, out)
		}
	}
}
