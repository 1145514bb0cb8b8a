package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"dmalloc/client/internal/feed"
	"dmalloc/client/internal/keywatch"
	"dmalloc/client/internal/kv"
	"dmalloc/client/tables"
	"dmalloc/message"
)

// bindTables connects the table methods to h. A derived Heap shares the watches of from.
func (h *Heap) bindTables(from *Heap) {
	c := caller{h}
	h.keys.Host = c
	if from != nil {
		h.watches = from.watches
	} else {
		h.watches = keywatch.New(&h.keys, feed.Source{
			Caller:    c,
			Transport: c,
			Leaders:   h.leaders,
			Home:      h.cfg.Home,
			HomeFirst: h.cfg.HomeFirst,
		})
	}
	h.TableClient = tables.New(&h.keys, h.watches)
}

// The types of package [tables], which documents their methods: see [tables.Table.Put], for example. The method [Heap.Table] is
// unrelated; it lists allocations.
type (
	TableRow        = tables.TableRow
	Table[K, V any] = tables.Table[K, V]
	Content[V any]  = tables.Content[V]
	Ref[V any]      = tables.Ref[V]
)

// The types of watches on tables: see [tables.TableClient.WatchTable].
type (
	WatchOptions         = tables.WatchOptions
	TableEvent           = tables.TableEvent
	TableWatch           = tables.TableWatch
	EntryEvent[K, V any] = tables.EntryEvent[K, V]
)

// The kinds of a [tables.TableEvent] and a [tables.EntryEvent].
const (
	WatchReset  = tables.WatchReset
	WatchPut    = tables.WatchPut
	WatchRemove = tables.WatchRemove
	WatchExpire = tables.WatchExpire
	WatchReady  = tables.WatchReady
	WatchState  = tables.WatchState
)

// Conditions of a change of a key or a document. Any other number is the version that it must have.
const (
	AnyVersion      = kv.AnyVersion      // no condition
	ExistingVersion = kv.ExistingVersion // the key must exist, at any version
	NoVersion       = kv.NoVersion       // the key must not exist
)

// The limits and defaults of package [tables].
const (
	MaxTableList   = tables.MaxTableList
	MaxContentSize = tables.MaxContentSize
	DefaultRefs    = tables.DefaultRefs
)

// TableOf returns a typed handle for an existing table. See [tables.TableOf].
func TableOf[K, V any](h *Heap, name string) *Table[K, V] {
	return tables.TableOf[K, V](&h.TableClient, name)
}

// ContentOf returns a typed handle for an existing content-addressed table. It caches up to cacheBytes of objects that are
// not in use; 0 means DefaultRefs. See [tables.ContentOf].
func ContentOf[V any](h *Heap, name string, cacheBytes int64) *Content[V] {
	return tables.ContentOf[V](&h.TableClient, name, cacheBytes)
}

// The methods from here to ValidateReads make caller a kv.Host. They give the key-value layer below tables access to the Heap's
// request numbers and transactions. The interface kv.Host documents them.

func (c caller) Store() *kv.Store       { return &c.h.keys }
func (c caller) RequestsIssued() uint64 { return c.h.seqs.Issued() }

// UniqueSeed returns the client ID and the client's position in its sequence of requests. The result differs in each call, but a
// repetition of a keyed request gets the same results again.
func (c caller) UniqueSeed() []byte {
	issued, nth := c.h.seqs.Position()
	seed := slices.Clone(c.h.id[:])
	seed = binary.LittleEndian.AppendUint64(seed, issued)
	return binary.LittleEndian.AppendUint64(seed, nth)
}

func (c caller) Atomically(ctx context.Context, f func(context.Context) error) error {
	return c.h.Atomically(ctx, func(tx *Tx) error { return f(tx) })
}

func (caller) TxLog(ctx context.Context) kv.TxLog {
	if tx := txOf(ctx); tx != nil {
		return txLog{tx}
	}
	return nil
}

func (c caller) JoinTx(ctx context.Context) error {
	_, err := c.h.join(ctx)
	return err
}

func (c caller) AwaitTx(ctx context.Context, company message.CompanyID, txn message.Txn) bool {
	return c.h.awaitTransaction(ctx, company, txn)
}

// NewTxn returns a new transaction ID. It and SendTxPart serve transactions that only lock keys. Each repetition of a keyed
// request must take those locks again, so both methods ignore the idempotency key.
func (c caller) NewTxn() message.Txn {
	h := c.h.unkeyed()
	seq, _ := h.seqs.Begin() // only a unique number is needed, so it is released at once
	h.seqs.End(seq)
	return message.Txn{Client: h.id, Seq: seq}
}

func (c caller) SendTxPart(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	return c.h.unkeyed().sendPart(ctx, company, m)
}

func (c caller) AbortTx(ctx context.Context, company message.CompanyID, txn message.Txn) error {
	return c.h.sendTxnOp(ctx, company, message.ABORT, txn)
}

func (c caller) ValidateReads(
	ctx context.Context,
	companies []message.CompanyID,
	checks map[message.CompanyID][]byte,
) (bool, error) {
	tx := &Tx{h: c.h, ctx: ctx} // it needs no items, because checks is already encoded
	return tx.validateReadOnly(companies, checks)
}

// txLog is a transaction as a kv.TxLog.
type txLog struct{ tx *Tx }

func (l txLog) Context() context.Context { return l.tx.ctx }
func (l txLog) Len() int                 { return len(l.tx.items) }

func (l txLog) At(i int) (message.CompanyID, *message.Item) {
	return l.tx.items[i].company, &l.tx.items[i].Item
}

func (l txLog) Append(c message.CompanyID, x message.Item) {
	l.tx.items = append(l.tx.items, txItem{Item: x, company: c})
	// The first key records the directory that the transaction was planned with. The commit checks it against later restores.
	l.tx.planned = cmp.Or(l.tx.planned, l.tx.h.directory())
}
