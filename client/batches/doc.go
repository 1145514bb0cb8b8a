// Package batches has vectored memory operations: many allocations, frees, writes or reads in one call.
//
// A batch is not atomic. Each element is linearizable, is applied at most once, and succeeds or fails by itself, as the
// single operation would. Elements that touch the same bytes are applied in the order given; others may be applied in any
// order. A batch is sent as few requests to each company. It can have any number of elements, or 10,000 under an idempotency key.
//
// If some elements fail, the error is an [*Error], and the results of the others are valid. Any other error means that the batch
// as a whole was refused, or that a restore or recovery has stopped it (TooOld). [ErrorAt] handles both:
//
//	err := heap.WriteBatch(ctx, writes)
//	for i := range writes {
//		if err := client.ErrorAt(err, i); err != nil { ... }
//	}
//
// In a transaction, in a snapshot and with receipts, the elements are performed one after another as single operations.
// Package tables has the batches of puts and gets.
package batches
