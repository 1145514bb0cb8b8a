package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

// registersFeature describes the commands of this package to the shell.
func registersFeature() Feature {
	return Feature{
		Verbs:    []verb{registerVerb()},
		Groups:   map[string][]string{"registers": {"reg r w ls"}},
		Complete: map[string]func(completion) []string{"REGISTER": offer(registerNumbers), "WRITER": offer(writerNames)},
		Files:    map[string]FileUse{"reg load": FileSafe},
		Values: map[string]string{
			"REGISTER": "a 64-bit register number, in decimal or hexadecimal (0x…)",
			"WRITER":   "a writer's key, or its first digits as shown in tags and by `reg keys`",
		},
	}
}

// registersHeap is what these commands need of a cluster, in addition to repl.Heap.
type registersHeap interface {
	// ReadRegister fails with NotWritten if the register was never written.
	ReadRegister(ctx context.Context, address uint64) (client.Register, error)
	// WriteRegister accepts up to message.MaxData bytes.
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)
	// RegisterAt returns the copy on one node. It also fails with NotWritten if that node is not a replica.
	RegisterAt(ctx context.Context, node message.NodeID, address uint64) (client.Register, error)
	// ListRegisters lists by address. Fewer than most means that there are no more.
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, most int) ([]client.RegisterEntry, error)
	RegisterPlace(ctx context.Context, address uint64) (client.RegisterPlace, error)
	RegisterMembers(ctx context.Context) (message.Registers, error)
	// SpreadRegisters moves the registers to exactly these nodes, and returns when the move is complete.
	SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error
	// Liars and the methods after it fail with Unsupported unless registers are signed.
	Liars(ctx context.Context) ([]client.Liar, error)
	Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error)
	Writers(ctx context.Context) ([]message.Writer, error)
	ShutOut(ctx context.Context, key message.PublicKey) error
	AdmitWriter(ctx context.Context, key message.PublicKey) error
}

func (s *Shell) registersHeap() registersHeap {
	h := s.opt.Heap.(registersHeap)
	if s.begun != nil {
		return registersTx{h, s.begun}
	}
	return h
}

// registersTx is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type registersTx struct {
	registersHeap
	tx *begun
}

func (b registersTx) WriteRegister(context.Context, uint64, []byte) (message.Tag, error) {
	return message.Tag{}, apart("write a register")
}
