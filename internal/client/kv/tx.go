package kv

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// TxLog is the list of checks and changes that a transaction has collected for its commit. A context carries it under
// scope.Key.
type TxLog interface {
	// Join fails if the transaction has ended, or belongs to another client.
	Join(cl *rpc.Client) error
	// Context returns the context for the transaction's own reads. It carries no transaction.
	Context() context.Context
	// Len returns the number of items.
	Len() int
	// At returns an item and, if it concerns keys, their company. The company is 0 for an item that concerns memory.
	At(i int) (message.CompanyID, *message.Item)
	// ItemsOf returns the indexes of the items that have this key, in ascending order.
	ItemsOf(key []byte) []int
	// Append adds an item that concerns keys of a company.
	Append(c message.CompanyID, x message.Item)
	// Assign sends an item that concerns keys to another company.
	Assign(i int, c message.CompanyID)
}

// Tx is the view of keys in an optimistic transaction. It buffers changes, sees its own changes, and records a check for each
// read, which the commit validates. Only one goroutine may use it at a time.
type Tx struct {
	store *Store
	log   TxLog
}

// Tx returns the transaction that ctx carries, or nil.
func (st *Store) Tx(ctx context.Context) *Tx {
	if log := txLogOf(ctx); log != nil {
		return &Tx{store: st, log: log}
	}
	return nil
}

// InTx reports whether ctx carries a transaction.
func (st *Store) InTx(ctx context.Context) bool { return txLogOf(ctx) != nil }

// JoinTx fails if ctx carries a transaction that has ended or belongs to another client.
func (st *Store) JoinTx(ctx context.Context) error {
	if log := txLogOf(ctx); log != nil {
		return log.Join(st.Client)
	}
	return nil
}

func txLogOf(ctx context.Context) TxLog {
	log, _ := ctx.Value(scope.Key{}).(TxLog)
	return log
}

// ValidateReads reports whether the encoded checks of all companies held at one instant. It logs nothing.
func (st *Store) ValidateReads(ctx context.Context, companies []message.CompanyID, checks map[message.CompanyID][]byte) (bool, error) {
	return commit.Transaction{Client: st.Client, Parts: checks}.Validate(ctx, companies)
}

// CheckTxSize refuses a transaction whose part in company c has too many items or bytes. The total is not limited, because
// existing programs may rely on that. The error states the size that fits however the keys are placed.
func (st *Store) CheckTxSize(c message.CompanyID, items int, size uint64) error {
	exceeds := func(weight int) bool {
		return items > weight*message.MaxTxItems || size > uint64(weight)*message.MaxTxBytes
	}
	if exceeds(1) && exceeds(packing.Weight(st.Directory(), c)) {
		return message.Errorf(message.InvalidArgument, "the transaction is too large: the guaranteed size is %d checks and changes "+
			"(including one for each table) and %s; nothing was changed; split it into smaller transactions", message.MaxTxItems, message.SizeText(message.MaxTxBytes))
	}
	return nil
}

// get reads a key, and makes the commit check both the key and the table's marker.
func (tx *Tx) get(_ context.Context, s *Schema, key []byte) (Value, error) {
	c := s.CompanyOf(key)
	tx.checkMarker(c, s)
	return tx.ReadKey(c, key)
}

// put buffers a change of a key that meets the condition ifVersion. It returns version 0, because only the commit assigns one.
func (tx *Tx) put(_ context.Context, s *Schema, x message.Item, ifVersion uint64) (uint64, error) {
	if err := s.CheckDirectWrite(); err != nil { // refuses a namespace that is read-only or has a custom pager
		return 0, err
	}

	c := s.CompanyOf(x.Key)
	tx.checkMarker(c, s)
	if ifVersion != AnyVersion {
		k, err := tx.ReadKey(c, x.Key)
		if err != nil {
			return 0, err
		}
		if !k.Meets(ifVersion) {
			return k.Version, VersionConflict(k, ifVersion)
		}
	}

	last := tx.lastWrite(c, x.Key)
	if x.Kind == message.ExtendKey && last != nil && last.Kind == message.SetKey {
		// An ExtendKey, which replaces a key's deadline, needs a key that existed before the transaction. So give the TTL to the
		// buffered put instead.
		last.TTL = x.TTL
		last.KeepDeadline = false
	} else {
		tx.add(c, x)
	}
	return 0, nil
}

// sameKey reports whether key in company c and other in company d are the same key. For a key that belongs to a slot, the
// companies do not matter: it may be moving, and its items may be assigned to different companies until the commit has followed
// the redirects. Any other key, such as the marker, exists separately in each company.
func sameKey(c message.CompanyID, key []byte, d message.CompanyID, other []byte) bool {
	return bytes.Equal(key, other) && (c == d || slots.Placed(key))
}

// lastWrite returns the transaction's last put or removal of a key, or nil.
func (tx *Tx) lastWrite(c message.CompanyID, key []byte) *message.Item {
	for _, i := range slices.Backward(tx.log.ItemsOf(key)) {
		company, x := tx.log.At(i)
		isWrite := x.Kind == message.SetKey || x.Kind == message.DropKey
		if isWrite && sameKey(company, x.Key, c, key) {
			return x
		}
	}
	return nil
}

// ReadKey reads a stored key. It sees the transaction's own changes; any other read is validated at commit.
func (tx *Tx) ReadKey(c message.CompanyID, key []byte) (k Value, err error) {
	// Read the stored key, unless the transaction has replaced both its value and its deadline.
	if last := tx.lastWrite(c, key); last == nil || last.KeepDeadline {
		k, err = tx.store.ReadKey(tx.log.Context(), c, key)
		if err != nil {
			return k, err
		}
		tx.CheckKey(c, key, k.Version)
	}

	// Apply the transaction's own changes, in order.
	for _, i := range tx.log.ItemsOf(key) {
		company, x := tx.log.At(i)
		if !x.Changes() || !sameKey(company, x.Key, c, key) {
			continue
		}
		k.TTL = ttlAfter(x, k.Meets(ExistingVersion), k.TTL)
		if x.Kind != message.ExtendKey { // a put makes the key Pending: it exists, but has no version yet; a removal leaves it absent
			k = Value{Data: x.Data, Kind: x.Value, Pending: x.Kind == message.SetKey, TTL: k.TTL}
		}
	}
	return k, nil
}

// ttlAfter returns the time that a key has left after the change x.
func ttlAfter(x *message.Item, existed bool, before time.Duration) time.Duration {
	if x.KeepDeadline && existed {
		return before
	}
	return time.Duration(x.TTL) * time.Millisecond
}

// CheckKey makes the commit fail with Conflict unless a key has this version. Version 0 means that it must not exist.
func (tx *Tx) CheckKey(c message.CompanyID, key []byte, version uint64) {
	tx.add(c, message.Item{Kind: message.CheckKey, Key: key, Value: version})
}

// SetKey buffers a write of a stored key. kind is the number of the value's type.
func (tx *Tx) SetKey(c message.CompanyID, key, value []byte, kind uint64) {
	tx.add(c, message.Item{Kind: message.SetKey, Key: key, Value: kind, Data: value})
}

// DropKey buffers the deletion of a stored key.
func (tx *Tx) DropKey(c message.CompanyID, key []byte) {
	tx.add(c, message.Item{Kind: message.DropKey, Key: key})
}

// add appends a copy of an item to the log, so that the caller may reuse its buffers.
func (tx *Tx) add(c message.CompanyID, x message.Item) {
	x.Key = slices.Clone(x.Key)
	x.Data = slices.Clone(x.Data)
	tx.log.Append(c, x)
}

// RequireTable makes the commit fail if the table of a key is dropped. It ignores a namespace, whose marker it would have to read.
func (tx *Tx) RequireTable(k Key) {
	if k.Schema.Pager == nil {
		tx.checkMarker(k.Schema.CompanyOf(k.Stored), k.Schema)
	}
}

// checkMarker makes the commit fail if a table that the transaction uses is dropped or becomes read-only.
func (tx *Tx) checkMarker(c message.CompanyID, s *Schema) {
	marker := s.MarkerKey()
	if tx.touches(c, marker) {
		return
	}
	if !slots.HasMarkers(s.Pager) { // the marker is normally absent, so require that without reading it
		tx.CheckKey(c, marker, NoVersion)
		return
	}

	// A read-only namespace, or one with a custom pager, normally has a marker. Reading it records a check of its version.
	k, err := tx.ReadKey(c, marker)
	dropped := k.Version != 0 && k.Kind == markerDropped
	if err != nil || dropped {
		tx.CheckKey(c, marker, NoVersion) // this function returns no error, so make the commit fail if there is a marker
	}
}

// ReadVersion returns the version that a key had when the transaction first read it, or 0.
func (tx *Tx) ReadVersion(c message.CompanyID, key []byte) uint64 {
	for _, i := range tx.log.ItemsOf(key) {
		company, x := tx.log.At(i)
		if x.Kind == message.CheckKey && sameKey(company, x.Key, c, key) {
			return x.Value
		}
	}
	return 0
}

// touches reports whether the transaction has checked or changed a key in company c. It is for markers, which each company has
// separately.
func (tx *Tx) touches(c message.CompanyID, key []byte) bool {
	for _, i := range tx.log.ItemsOf(key) {
		if company, _ := tx.log.At(i); company == c {
			return true
		}
	}
	return false
}

// ExplainConflict names the key or table of a check that failed at commit. It returns err if no table has the key.
func (st *Store) ExplainConflict(ctx context.Context, c message.CompanyID, x message.Item, err error) error {
	d := st.Directory()
	for _, t := range d.Tables {
		s, findErr := st.findSchema(d, t.Name)
		if findErr != nil || !strings.HasPrefix(string(x.Key), s.Prefix) {
			continue
		}

		if string(x.Key) == string(s.MarkerKey()) {
			marker, readErr := st.ReadKey(ctx, c, x.Key)
			if readErr != nil || marker.Kind != markerReadOnly {
				return message.Errorf(message.CodeOf(err), "table %s was dropped, or is being dropped; nothing was changed", t.Name)
			}
			// The current definition has the pager that caused the marker.
			if current, findErr := st.findSchema(st.CurrentDirectory(ctx), t.Name); findErr == nil {
				s = current
			}
			return s.readOnlyError()
		}

		// The check was of a row, or of a range of rows (CheckKeys).
		key, textErr := s.KeyCodec.Text(x.Key[len(s.Prefix)+1:]) // skips the table's ID and the byte of the key space
		if x.Kind == message.CheckKeys || textErr != nil {
			return message.Errorf(message.Conflict, "table %s was modified after the transaction read it; nothing was changed", t.Name)
		}
		return message.Errorf(message.Conflict, "%s/%s was modified after the transaction read it; nothing was changed", t.Name, key)
	}
	return err
}
