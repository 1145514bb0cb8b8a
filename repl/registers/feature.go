package registers

import (
	"context"

	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  []repl.Verb{registerVerb()},
		Groups: map[string][]string{"registers": {"reg r w ls"}},
		Complete: map[string]func(repl.Completion) []string{
			"REGISTER": repl.Offer(registerNumbers),
			"WRITER":   repl.Offer(writerNames),
		},
		Files: map[string]repl.FileUse{"reg load": repl.FileSafe, "reg evidence": repl.FileReport},
		Values: map[string]string{
			"REGISTER": "a 64-bit register number, in decimal or hexadecimal (0x…)",
			"WRITER":   "a writer's key, or its first digits as shown in tags and by `reg keys`",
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

func (b inTransaction) WriteRegister(context.Context, uint64, []byte) (message.Tag, error) {
	return message.Tag{}, repl.NotInTransaction("write a register")
}
