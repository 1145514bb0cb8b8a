package events

import (
	"log/slog"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestEachStageOfARepairHasALine(t *testing.T) {
	for _, c := range []struct {
		stage message.RepairStage
		first bool
		want  string
	}{
		{message.Reloading, true, `WARN msg="damage found" part=cluster company=2 case=7 stage=reloading what="node 1 found damage`},
		{message.Replacing, false, `WARN msg="repair continues"`},
		{message.Unrepaired, false, `ERROR msg="damage cannot be repaired yet"`},
		{message.Replaced, false, `WARN msg="damage repaired"`},
		{message.Disputed, true, `ERROR msg="owners differ, and no majority agrees"`},
	} {
		var out strings.Builder
		r := message.Repair{Number: 7, Company: 2, What: "the index of keys", FoundBy: message.FoundByScrub, Stage: c.stage}
		Repair(slog.New(slog.NewTextHandler(&out, nil)), 1, r, c.first)

		line := out.String()
		if strings.Count(line, "\n") != 1 || !strings.Contains(line, c.want) || !strings.Contains(line, r.What) {
			t.Errorf("at the stage %s, the log has %q, want one line with %q and the damaged part", c.stage, line, c.want)
		}
	}
}
