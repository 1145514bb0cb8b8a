package client

import (
	"dmalloc/client/internal/kv"
	"dmalloc/client/tables"
	"dmalloc/message"
)

// The types of listings and counters, which package [tables] documents.
type (
	TableQuery           = tables.TableQuery
	TableRange[K any]    = tables.TableRange[K]
	TableCounter         = tables.TableCounter
	TableEntry[K, V any] = tables.TableEntry[K, V]
)

// KeepTTL, as the TTL of a put, leaves the key's deadline as it is. The key must exist.
const KeepTTL = message.KeepTTL

// ErrNoTable matches, with errors.Is, the Missing error for a table that does not exist. It tells that case from a missing key.
var ErrNoTable = kv.ErrNoTable
