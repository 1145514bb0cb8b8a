package kv

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/company/keyupdate"
	"dmalloc/message"
)

// This file has the changes of one table key that involve its deadline or its present value: puts with an optional TTL, renewals
// and increments. Package tables and Heap.Transact share them.
//
// Each method builds an item, and checks that the table supports it. The Store sends the item, or buffers
// it in the transaction of the context. The company computes the result: see internal/core/company/keyupdate.

// Key is a key of a table. In its methods, a ttl of 0 means none.
type Key struct {
	Store  *Store
	Schema *Schema
	Stored []byte
}

// WithKey calls f with a key that is given as text, like [kv.Store.WithTable]. It refuses a namespace.
func WithKey(ctx context.Context, st *Store, table, key string, f func(Key) error) error {
	return st.WithTable(ctx, table, func(s *Schema) error {
		encoded, parseErr := s.KeyCodec.Parse(key)
		if err := cmp.Or(s.RefuseNamespace(), parseErr); err != nil {
			return err
		}
		stored, err := s.StoredKey(SpaceKeys, encoded)
		if err != nil {
			return err
		}
		return f(Key{Store: st, Schema: s, Stored: stored})
	})
}

// CheckExpirable refuses a TTL in a content-addressed table. All writers of a value share its key, and readers cache it, so one
// writer must not make it disappear.
func CheckExpirable(s *Schema, ttl time.Duration) error {
	if ttl != 0 && s.KeyCodec.Content { // each key is the hash of its value
		return message.Errorf(message.InvalidArgument, "table %s is content-addressed, so its keys cannot expire: other writers may share a value; omit the TTL, or use a table with other keys", s.Name)
	}
	return nil
}

// setTTL gives an item its TTL, if there is one.
func setTTL(x *message.Item, ttl time.Duration) (err error) {
	if ttl != 0 {
		x.TTL, err = message.TTLMillis(ttl)
	}
	return err
}

// change gives an item its TTL, and applies it in the view of ctx.
func (k Key) change(ctx context.Context, x message.Item, ifVersion uint64, ttl time.Duration) (version uint64, err error) {
	if err := setTTL(&x, ttl); err != nil {
		return 0, err
	}
	return k.Store.PutItem(ctx, k.Schema, x, ifVersion)
}

// Set stores an encoded value, like [kv.Store.Put]. kind is the number of the value's type. ttl may be message.KeepTTL, which
// leaves the key's deadline unchanged.
func (k Key) Set(ctx context.Context, value []byte, kind, ifVersion uint64, ttl time.Duration) (version uint64, err error) {
	if err := CheckExpirable(k.Schema, ttl); err != nil {
		return 0, err
	}
	x := message.Item{Kind: message.SetKey, Key: k.Stored, Value: kind, Data: value}
	if ttl == message.KeepTTL {
		x.KeepDeadline = true
		ttl = 0
	}
	return k.change(ctx, x, ifVersion, ttl)
}

// Expire replaces the key's deadline. Outside a transaction, ifVersion must be a condition that only an existing key meets.
func (k Key) Expire(ctx context.Context, ifVersion uint64, ttl time.Duration) error {
	if err := CheckExpirable(k.Schema, ttl); err != nil {
		return err
	}
	_, err := k.change(ctx, message.Item{Kind: message.ExtendKey, Key: k.Stored}, ifVersion, ttl)
	return err
}

// counterForms has the value types that can hold a counter, and how each one encodes the number.
var counterForms = map[string]message.CounterForm{
	"int":   message.CounterInt,
	"any":   message.CounterInt,
	"text":  message.CounterText,
	"bytes": message.CounterBytes,
}

// increment returns the item that adds delta to the key.
func (k Key) increment(delta int64, ttl time.Duration) (x message.Item, err error) {
	s := k.Schema
	newestType := s.Types[len(s.Types)-1]
	valueType := strings.Trim(string(newestType), `"?`) // without the JSON quotes and the ? of an optional type
	form := counterForms[valueType]
	switch {
	case s.KeyCodec.Content:
		return x, message.Errorf(message.InvalidArgument, "cannot increment a key of table %s: it is content-addressed, so its values never change; use a table with other keys", s.Name)
	case form == 0:
		return x, message.Errorf(message.InvalidArgument, "cannot increment a key of table %s: its values have the type %s; use a table of the type int, any, text or bytes, or a transaction", s.Name, valueType)
	}

	typeNumber := uint64(len(s.Types)) // of the newest type, because they are numbered from 1
	x = keyupdate.Increment(k.Stored, typeNumber, form, delta)
	err = setTTL(&x, ttl)
	return x, err
}

// BufferIncrement adds an increment to the transaction in ctx without reading the key. The transaction must not read it afterward.
func (k Key) BufferIncrement(ctx context.Context, delta int64, ttl time.Duration) error {
	x, err := k.increment(delta, ttl)
	if err != nil {
		return err
	}
	_, err = k.Store.PutItem(ctx, k.Schema, x, AnyVersion)
	return err
}

// Increment adds delta to the key's value. ttl applies only if the key is new.
func (k Key) Increment(ctx context.Context, delta int64, ttl time.Duration) (r message.IncrementReply, err error) {
	st, s := k.Store, k.Schema
	if scope.Snapshot(ctx) != nil { // the other changes leave this refusal to PutItem
		return r, scope.ErrSnapshot
	}

	x, err := k.increment(delta, ttl)
	if err != nil {
		return r, err
	}
	if st.InTx(ctx) {
		return k.incrementInTx(ctx, x, delta)
	}

	// PutItem returns only a version, so send the CHANGE directly, to get the sum from its reply.
	items := []message.Item{s.MarkerCheck(), x}
	a, _, err := st.ChangeChecked(ctx, s.CompanyOf(k.Stored), s, items)
	if err != nil {
		return r, k.explain(st.ExplainOutOfMemory(s, err, a, k.Stored))
	}
	return a.IncrementReply(), nil
}

// incrementInTx reads the key and buffers a put of the sum, because the caller needs the sum before the commit.
func (k Key) incrementInTx(ctx context.Context, x message.Item, delta int64) (r message.IncrementReply, err error) {
	old, err := k.Store.Get(ctx, k.Schema, k.Stored)
	if err != nil {
		return r, err
	}

	exists := old.Meets(ExistingVersion)
	x.Data, r.Sum, err = keyupdate.Add(x.Counter, old.Data, exists, delta)
	if err != nil {
		return r, k.explain(err)
	}

	// x.Data is now the encoded sum. Turn the increment into a plain put, by clearing its counter form. An existing key keeps its
	// deadline, and r.LeftMS reports the time that the key has left.
	x.Counter = 0
	x.KeepDeadline = exists
	r.LeftMS = x.TTL
	if exists {
		x.TTL = 0
		r.LeftMS = uint64(old.TTL.Milliseconds())
	}
	_, err = k.Store.PutItem(ctx, k.Schema, x, AnyVersion)
	return r, err
}

// explain adds the key's name to an error that says that its value cannot be incremented.
func (k Key) explain(err error) error {
	if code := message.CodeOf(err); code == message.InvalidArgument || code == message.OutOfBounds {
		return fmt.Errorf("cannot increment %s: %w", k.Schema.DescribeKey(k.Stored), err)
	}
	return err
}
