// Package tables implements typed key-value tables and a content-addressed store on a dmalloc cluster.
//
// Programs use it through package client: a client.Heap has all methods of [TableClient], and client.TableOf and client.ContentOf
// return the generic handles.
//
// A table has a key type and a list of value types, of which the newest is used for writes. Its keys are hash-sharded over the
// companies (shards, each replicated by one Raft group). Every key has a version, and a change can be made conditional on it
// (compare-and-swap). There are three interfaces to the same data:
//
//	TableGet, TablePut, TableScan, …    keys as text and values as JSON, for the shell and HTTP (json.go, list.go, remove.go)
//	Table[K, V]                         keys and values as Go types (typed.go, typedlist.go)
//	Content[V], Ref[V]                  immutable objects under their SHA-256, loaded lazily and cached (ref.go)
//
// A read or change of one key is linearizable, and each page of a listing shows one instant. A call takes part in a transaction
// if its context is a client.Tx, and reads a snapshot if its context comes from client.WithPast.
//
// A watch delivers the state of a key or a prefix, and then its changes (watch.go). Package internal/client/keywatch runs it.
//
// A content-addressed value that exceeds one message is stored as chunks and a manifest (chunks.go). The manifest is written
// last, so a reader never sees a partial upload. [Ref] states the invariant of the object cache (A1).
//
// The code uses these terms and names:
//
//   - s is a table's schema: its definition, with the types parsed. Store.WithTable passes the cached schema to a closure, and
//     runs the closure again if its failure turns out to be due to an outdated schema.
//   - A stored key is the table's ID (s.Prefix), one byte for the key space (the user's keys, or chunks), and the encoded key.
//   - A kind is the number of a value's type in the table's list of types.
//   - k is the state of a key. Version 0 means that the key does not exist, unless the caller's transaction has set it (Pending).
//     A put of a nil value, with the kind 0, deletes a key.
//   - A condition (ifVersion) is a version that the key must have, or one of kv.AnyVersion (none), kv.ExistingVersion (the key
//     must exist) and kv.NoVersion (it must not).
//   - s.KeyCodec converts keys, and its field Content is true in a content-addressed table. s.RefuseNamespace fails if the table
//     is a namespace of documents, which these methods may only read.
//   - Under an idempotency key, a request may be attempted several times. Package idempotency can record ("pin") a decision of
//     one attempt in the directory, so that all attempts act alike. Store.Key returns that key or nil, and Store.MayRepeat
//     reports whether an earlier attempt may already have made the change.
//   - multistep.Begin makes the later requests of a call fail with TooOld if a restore or a recovery happens in between.
//     multistep.Interrupted rewords the error of a later step, which must not claim that nothing was changed.
//
// This package encodes keys and values. Package internal/client/kv routes them, and handles conditions, transactions and retries.
package tables
