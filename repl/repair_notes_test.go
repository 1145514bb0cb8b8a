package repl

import (
	"slices"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

func TestTheShellTellsEachStageOfARepairOnce(t *testing.T) {
	const startMS = 10_000
	repair := func(number uint64, foundMS int64, stage message.RepairStage) health.Repair {
		return health.DescribeRepair(1, message.Repair{Number: number, Company: 2, FoundMS: foundMS, Stage: stage})
	}
	old := repair(1, startMS-500, message.Reloaded)
	early := repair(2, startMS+1, message.Reloaded)
	begun := repair(3, startMS+900, message.Reloading)
	ended := repair(3, startMS+900, message.Replaced)
	afterRestart := repair(1, startMS-9000, message.Reloaded) // and with a clock that is behind

	notes := newRepairNotes(time.UnixMilli(startMS))
	for _, poll := range []struct {
		name   string
		listed []health.Repair
		want   []string
	}{
		{"the first poll", []health.Repair{old, early}, []string{early.Text}},
		{"a repair begins", []health.Repair{old, early, begun}, []string{begun.Text}},
		{"nothing changes", []health.Repair{old, early, begun}, nil},
		{"the node does not answer", nil, nil},
		{"the repair ends", []health.Repair{old, early, ended}, []string{ended.Progress()}},
		{"a whole repair between two polls", []health.Repair{afterRestart}, []string{afterRestart.Text}},
	} {
		if got := notes.news([]client.Company{{ID: 2, Repairs: poll.listed}}); !slices.Equal(got, poll.want) {
			t.Errorf("%s: the shell says %q, want %q", poll.name, got, poll.want)
		}
	}
}
