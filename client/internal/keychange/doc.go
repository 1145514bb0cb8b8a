// Package keychange makes the changes of a table's key that involve its deadline or its present value: puts with a TTL, renewals
// and increments. Package tables and Heap.Transact share it.
//
// It builds the item and checks that the table and the cluster's format support it. Package kv sends the item, or buffers it in the
// transaction of the context. The company computes the result: see internal/core/keyupdate.
package keychange
