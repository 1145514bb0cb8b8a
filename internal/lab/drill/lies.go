package drill

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// In a cluster with signed registers, the fault `lie` makes a replica give false answers. Because answers are signed, a false
// one can be kept as evidence against its node. This file checks that only nodes that really lied are accused.

// EvidenceStore holds the evidence against replicas of signed registers. client.Heap implements it.
type EvidenceStore interface {
	Liars(ctx context.Context) ([]client.Liar, error)
	Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error)
}

// Lies lists the nodes that lied in signed registers, and those that were caught.
type Lies struct {
	Lied   []message.NodeID `json:"lied"`   // not counting silence, which cannot be proved
	Caught []message.NodeID `json:"caught"` // those with evidence against them at the end
}

func (l *Lies) String() string {
	if len(l.Lied) == 0 {
		return "signed registers: no node returned false values"
	}
	return fmt.Sprintf("signed registers: found evidence against %d of the %d nodes that returned false values",
		len(l.Caught), len(l.Lied))
}

// liars returns the nodes that there is evidence against.
func (r *run) liars(ctx context.Context) []client.Liar {
	if r.cluster.Evidence == nil {
		return nil
	}
	all, _ := within(context.WithoutCancel(ctx), r.cfg.Timeout, r.cluster.Evidence.Liars) // a partial result is enough
	return all
}

// checkLiars reports evidence against a node that the script did not make lie, and removes the evidence that the drill has
// caused (DRILL81). known lists the nodes that had been caught before the drill; their evidence is left alone.
func (r *run) checkLiars(ctx context.Context, known []client.Liar) {
	if r.cluster.Evidence == nil {
		return
	}

	r.lies = &Lies{Lied: []message.NodeID{}, Caught: []message.NodeID{}}
	for _, d := range r.player.spans() { // every command that the player ran
		c := d.Command
		provableLie := c.Kind() == Lie && c.Lie != "silent"
		if provableLie && !slices.Contains(r.lies.Lied, c.Nodes[0].Node) {
			r.lies.Lied = append(r.lies.Lied, c.Nodes[0].Node)
		}
	}
	slices.Sort(r.lies.Lied)

	for _, l := range r.liars(ctx) {
		caughtBefore := slices.ContainsFunc(known, func(k client.Liar) bool { return k.Node == l.Node })
		if slices.Contains(r.lies.Lied, l.Node) {
			r.lies.Caught = append(r.lies.Caught, l.Node)
			if !caughtBefore {
				// Forgive removes the evidence. If it fails, the evidence stays, and is still true.
				_, _ = r.cluster.Evidence.Forgive(ctx, l.Node)
			}
		} else if !caughtBefore {
			r.report(history.Slander, "found evidence against node %s, which had no `lie` fault: %s", l.Node, l.What)
		}
	}
}
