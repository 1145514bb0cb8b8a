package registers

import (
	"context"

	"dmalloc/client"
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

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	// ReadRegister fails with NotWritten if the register was never written.
	ReadRegister(ctx context.Context, address uint64) (client.Register, error)
	// WriteRegister accepts up to message.MaxData bytes.
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)
	// RegisterAt returns the copy on one node. It also fails with NotWritten if that node is not a replica.
	RegisterAt(ctx context.Context, node message.NodeID, address uint64) (client.Register, error)
	// ListRegisters lists a node's registers in address order. If it returns fewer than limit, there are no more.
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, limit int) ([]client.RegisterEntry, error)
	RegisterPlace(ctx context.Context, address uint64) (client.RegisterPlace, error)
	RegisterMembers(ctx context.Context) (message.Registers, error)
	// SpreadRegisters moves the registers to exactly these nodes, and returns when the move is complete.
	SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error
	// Liars and the methods after it fail with Unsupported unless registers are signed.
	Liars(ctx context.Context) ([]client.Liar, error)
	Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error)
	Writers(ctx context.Context) ([]message.Writer, error)
	BanWriter(ctx context.Context, key message.PublicKey) error
	AdmitWriter(ctx context.Context, key message.PublicKey) error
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

func (b inTransaction) WriteRegister(context.Context, uint64, []byte) (message.Tag, error) {
	return message.Tag{}, repl.NotInTransaction("write a register")
}
