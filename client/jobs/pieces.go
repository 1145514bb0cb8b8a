package jobs

import (
	"context"
	"maps"
	"slices"

	"dmalloc/client/registers"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

func (jc JobClient) readPiece(ctx context.Context, id message.RegisterID) ([]byte, error) {
	r, err := registers.Read(ctx, jc.registers, id)
	return r.Value, err
}

func (jc JobClient) writePiece(ctx context.Context, id message.RegisterID, piece []byte) error {
	_, err := registers.Write(ctx, jc.registers, id, piece)
	return err
}

// UnlistedPieces returns the registers that seem to hold a piece of a module which d does not list. Modules are stored in
// registers, one piece in each.
func UnlistedPieces(ctx context.Context, jc JobClient, d *message.Directory) ([]message.RegisterID, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	pieces := registers.StoredPieces(ctx, jc.registers)
	for _, job := range d.Jobs {
		for _, id := range Pieces(job) {
			delete(pieces, id)
		}
	}
	return slices.Collect(maps.Keys(pieces)), ctx.Err()
}

// EmptyPiece empties a register that UnlistedPieces has returned. It reads the register first, because a lying replica may
// have reported one that does not exist, and the write would create it.
func EmptyPiece(ctx context.Context, jc JobClient, id message.RegisterID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	piece, err := jc.readPiece(ctx, id)
	if message.CodeOf(err) == message.NotWritten {
		return nil
	}
	if err != nil || len(piece) == 0 {
		return err
	}
	return jc.writePiece(ctx, id, nil)
}
