package events

import (
	"context"
	"log/slog"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Repair logs that a case of damage in one of node's replicas has reached a stage. first says that the case is new. The node calls
// it at each stage, because a repair can begin and end between two views.
func Repair(log *slog.Logger, node message.NodeID, r message.Repair, first bool) {
	level, event := slog.LevelWarn, "repair continues"
	switch {
	case r.Stage == message.Disputed:
		level, event = slog.LevelError, "owners differ, and no majority agrees"
	case first:
		event = "damage found"
	case r.Stage == message.Unrepaired:
		level, event = slog.LevelError, "damage cannot be repaired yet"
	case r.Stage.Complete():
		event = "damage repaired" // a warning too, so that a log that shows the damage also shows its end
	}
	log.Log(context.Background(), level, event, "part", Part,
		"company", r.Company, "case", r.Number, "stage", r.Stage, "what", health.DescribeRepair(node, r).Text)
}
