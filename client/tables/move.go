package tables

import (
	"context"

	"dmalloc/internal/client/kv"
	"dmalloc/message"
)

// MoveSlots moves hash slots of a table or a namespace to a company, while clients keep using it. The nodes do that by
// themselves as the cluster grows, so programs rarely need it. [message.Table.SlotOwner] tells where a slot is.
//
// It first completes any move in progress, skips the slots that the company already has, and returns when all have arrived.
// After an error it is safe to call again, and the nodes finish a move that was interrupted. It fails with OutOfMemory if the
// company is full. It needs the admin role.
func (tc *TableClient) MoveSlots(ctx context.Context, name string, slots []int, to message.CompanyID) error {
	return kv.MoveSlots(ctx, tc.store, name, slots, to)
}
