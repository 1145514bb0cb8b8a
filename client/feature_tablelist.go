package client

import (
	"dmalloc/client/internal/kv"
	"dmalloc/client/tables"
)

// The types of listings, which package [tables] documents.
type (
	TableQuery           = tables.TableQuery
	TableEntry[K, V any] = tables.TableEntry[K, V]
)

// ErrNoTable matches, with errors.Is, the Missing error for a table that does not exist. It tells that case from a missing key.
var ErrNoTable = kv.ErrNoTable
