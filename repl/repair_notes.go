package repl

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// repairNotes decides what the shell says by itself about damage and its repair. A repair can begin and end between two polls, so
// it follows the cases that the nodes list, and not the state of the replicas. It is not safe for concurrent use.
type repairNotes struct {
	started time.Time // when the shell started
	polled  bool      // news has been called before

	// told has the stage at which each case was last seen, by node. A node's entry stays while the node does not answer.
	told map[message.NodeID]map[repairCase]message.RepairStage
}

// repairCase identifies a case of one node. The number alone would not, because it begins at 1 again after a restart.
type repairCase struct {
	number  uint64
	foundMS int64
}

func newRepairNotes(now time.Time) *repairNotes {
	return &repairNotes{started: now, told: map[message.NodeID]map[repairCase]message.RepairStage{}}
}

// news returns a sentence for each case that is new since the last call, or has reached another stage.
func (n *repairNotes) news(companies []client.Company) (lines []string) {
	var listed []health.Repair
	for _, c := range companies {
		listed = append(listed, c.Repairs...)
	}
	slices.SortStableFunc(listed, func(a, b health.Repair) int { return cmp.Compare(a.FoundMS, b.FoundMS) })

	current := map[message.NodeID]map[repairCase]message.RepairStage{}
	for _, r := range listed {
		id := repairCase{r.Number, r.FoundMS}
		if current[r.Node] == nil {
			current[r.Node] = map[repairCase]message.RepairStage{}
		}
		current[r.Node][id] = r.Stage

		// Only the first poll compares the node's clock with ours, so a wrong clock cannot hide later cases.
		predatesShell := !n.polled && r.Stage.Complete() && r.DoneMS() < n.started.UnixMilli()
		switch stage, known := n.told[r.Node][id]; {
		case !known && !predatesShell:
			lines = append(lines, r.Text)
		case known && stage != r.Stage:
			lines = append(lines, r.Progress())
		}
	}

	maps.Copy(n.told, current)
	n.polled = true
	return lines
}
