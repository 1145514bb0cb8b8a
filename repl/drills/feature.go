package drills

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/client/api"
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

// heap returns the shell's cluster, as seen from the open transaction if there is one.
func heap(s *repl.Shell) api.Heap {
	h := s.Options.Heap
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type inTransaction struct {
	api.Heap
	tx *repl.OpenTx
}

func (b inTransaction) Restore(context.Context, string) (client.Restored, error) {
	return client.Restored{}, repl.NotInTransaction("restore a snapshot")
}
