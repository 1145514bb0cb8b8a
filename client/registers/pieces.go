package registers

import (
	"context"
	"encoding/json"
	"math"
	"sync"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The WebAssembly module of a job is stored in pieces, each of which is a register in message.JobSpace. To delete a piece, a
// client writes an empty value. The addresses below firstAfterNotes have another use (notes.go).

// maxPiecePages bounds the listing of one replica, which may lie. Emptied pieces stay in the list, so the bound is generous: about
// a million pieces.
const maxPiecePages = 256

// StoredPieces returns the registers in which some reachable replica has a piece of a job module. It is only a hint: a replica may
// have missed a write.
func StoredPieces(ctx context.Context, rc RegisterClient) map[message.RegisterID]bool {
	var mu sync.Mutex // guards stored
	stored := map[message.RegisterID]bool{}
	// Errors are ignored, because the result is only a hint.
	_ = wait.Each(rc.rpc.Directory().Registers.Members, func(member message.Member) error {
		pieces, err := rc.listPieces(ctx, member.Node)
		mu.Lock()
		defer mu.Unlock()
		for _, id := range pieces {
			stored[id] = true
		}
		return err
	})
	return stored
}

// listPieces returns the pieces on one node that are not empty. With an error, the result is incomplete.
func (rc RegisterClient) listPieces(ctx context.Context, node message.NodeID) (pieces []message.RegisterID, err error) {
	from := uint64(firstAfterNotes)
	for range maxPiecePages {
		m := message.New(message.REGLIST)
		m.SetRegister(message.RegisterID{Space: message.JobSpace, Address: from})
		m.Value = listPage // the limit
		m.Length = message.KnowsLayouts
		a, err := rc.rpc.Call(ctx, node, m, listTimeout)
		if err == nil {
			err = a.Err()
		}
		var rows []Entry
		if err == nil {
			err = json.Unmarshal(a.Data, &rows)
		}
		if err != nil {
			return pieces, err
		}

		for _, r := range rows {
			if r.Size > 0 && r.Address >= firstAfterNotes {
				pieces = append(pieces, message.RegisterID{Space: message.JobSpace, Address: r.Address})
			}
		}
		if len(rows) < listPage || rows[len(rows)-1].Address == math.MaxUint64 {
			break
		}
		from = rows[len(rows)-1].Address + 1
	}
	return pieces, nil
}
