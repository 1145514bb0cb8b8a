package drills

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/lab/lockdrill"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:    drillVerbs(),
		Groups:   map[string][]string{"chaos testing": {"demo", "drill", "monkey"}},
		Pause:    pauseDemo,
		Close:    closeDemo,
		Complete: map[string]func(repl.Completion) []string{"LIST": drillKindLists},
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

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	lockdrill.Heap
	drill.EvidenceStore
	drill.SnapshotClient
	// Ask sends a message to one node and returns its reply.
	Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error)
	// Verify compares the replicas of one company, or of all. A difference is a result, not an error.
	Verify(ctx context.Context, company message.CompanyID, all bool) ([]client.Verified, error)
}

// heap returns the shell's cluster, as seen from the open transaction if there is one.
func heap(s *repl.Shell) Heap {
	h := s.Options.Heap.(Heap)
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type inTransaction struct {
	Heap
	tx *repl.OpenTx
}

func (b inTransaction) Restore(context.Context, string) (client.Restored, error) {
	return client.Restored{}, repl.NotInTransaction("restore a snapshot")
}
