package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/lab/drill"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// drillsFeature describes the commands of this package to the shell.
func drillsFeature() Feature {
	return Feature{
		Verbs:    drillVerbs(),
		Groups:   map[string][]string{"chaos testing": {"drill", "monkey"}},
		Complete: map[string]func(completion) []string{"LIST": drillKindLists},
		OptionSets: map[string][]string{
			"OPTION": format.Map(allDrillOptions(), func(o drillOption) string { return o.name + " " + o.value }),
			"HOW":    format.Map(allMonkeyOptions(), func(o monkeyOption) string { return o.name + " " + o.value }),
		},
		Values: map[string]string{
			"OPTION": drillOptions(),
			"HOW":    monkeyOptions(),
		},
	}
}

// drillsHeap is what these commands need of a cluster, in addition to repl.Heap.
type drillsHeap interface {
	drill.Court
	drill.Snapping
	// Ask sends a message to one node and returns its reply.
	Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error)
	// Verify compares the replicas of one company, or of all. A difference is a result, not an error.
	Verify(ctx context.Context, company message.CompanyID, all bool) ([]client.Verified, error)
	Unmap(ctx context.Context, a message.Addr) error
}

func (s *Shell) drillsHeap() drillsHeap {
	h := s.opt.Heap.(drillsHeap)
	if s.begun != nil {
		return drillsTx{h, s.begun}
	}
	return h
}

// drillsTx is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type drillsTx struct {
	drillsHeap
	tx *begun
}

func (b drillsTx) Restore(context.Context, string) (client.Restored, error) {
	return client.Restored{}, apart("restore a snapshot")
}
