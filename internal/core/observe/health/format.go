package health

import (
	"fmt"

	"dmalloc/message"
)

// format warns while a rolling upgrade is unfinished. It names the nodes that the raise waits for, because an operator can go back
// only as long as one of those remains. If no node runs this release, no upgrade has begun.
func (ev *evaluator) format() {
	if ev.d.Format() >= message.LatestFormat {
		return
	}

	var upgraded, previous, absent []message.NodeID
	for _, n := range ev.report.Nodes {
		switch s, answers := ev.answers(n.ID); {
		case !answers:
			absent = append(absent, n.ID)
		case s.Supports >= message.LatestFormat:
			upgraded = append(upgraded, n.ID)
		default:
			previous = append(previous, n.ID)
		}
	}

	var next string
	switch {
	case len(upgraded) == 0:
		return
	case len(previous) > 0:
		next = fmt.Sprintf("the previous release still runs on %s; the format rises for good once all nodes run the new one", nodes(previous))
	case len(absent) > 0:
		next = fmt.Sprintf("it waits only for %s; the format rises for good at a restart with the new release, "+
			"after --replace-after, or if you run `upgrade`", nodes(absent))
	default:
		next = "all nodes run the new release, so the format is about to rise"
	}
	ev.warn("the upgrade to data format %d is unfinished: %s", message.LatestFormat, next)
}
