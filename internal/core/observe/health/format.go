package health

import "dmalloc/message"

// format warns while a rolling upgrade is unfinished, because the cluster then lacks the rules of the latest data format.
func (ev *evaluator) format() {
	format := ev.d.Format()
	if format < message.OldestFormat || format >= message.LatestFormat { // the view may have no directory
		return
	}

	var absent []message.NodeID
	for _, n := range ev.report.Nodes {
		if !n.Answers {
			absent = append(absent, n.ID)
		}
	}
	next := "it rises by itself once every node runs the new version"
	if len(absent) > 0 {
		next += "; to raise it without waiting for " + nodes(absent) + ", run `upgrade`"
	}
	ev.warn("the upgrade to data format %d is unfinished: the cluster still has format %d; %s", message.LatestFormat, format, next)
}
