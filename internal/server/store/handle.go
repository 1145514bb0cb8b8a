package store

import "github.com/cockroachdb/pebble/v2"

// These types keep Pebble's out of the fields and methods of Store and Ledger. Otherwise every package that can reach a
// Store compiles over a thousand of Pebble's generic functions again; package internal/core/ordered explains why.
type (
	database   struct{ hidden any }
	writeBatch struct{ hidden any }
)

func dbOf(d database) *pebble.DB { return d.hidden.(*pebble.DB) }

func batchOf(b writeBatch) *pebble.Batch { return b.hidden.(*pebble.Batch) }

func newBatch(d database) writeBatch { return writeBatch{dbOf(d).NewBatch()} }
