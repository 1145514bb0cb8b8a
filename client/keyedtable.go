package client

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strings"

	"dmalloc/client/internal/scope"
	"dmalloc/message"
)

// This file has the changes of table keys and documents for a keyed request. See keyed.go for the rules.

// impossibleVersion is a version that no key has. A check for it always fails, unless the company remembers another answer.
const impossibleVersion = math.MaxUint64 - 1

// pinnedTable returns the table as it was at the request's first attempt. A table that is dropped and created again places its
// keys in other companies, which would not recognise a repetition.
func (h *Heap) pinnedTable(ctx context.Context, name string) (*shelf, error) {
	if d, ok := h.key.tables.Load(name); ok {
		return h.shelved(d.(*message.Directory), name)
	}
	d := new(message.Directory)
	if message.IsName(name) {
		a, err := h.sendRecord(scope.Without(ctx), "table "+name, message.RecordTable, []byte(name), nil)
		if err == nil {
			err = a.Err()
		}
		if err == nil && len(a.Data) > 0 {
			d.Tables = make([]message.Table, 1)
			err = json.Unmarshal(a.Data, &d.Tables[0])
		}
		if err != nil {
			return nil, err
		}
	}
	h.key.tables.Store(name, d)
	return h.shelved(d, name)
}

// markRefusal is a company's refusal to change a table that is being removed, or a namespace that is read-only.
type markRefusal struct{ error }

func (r markRefusal) Unwrap() error { return r.error }

// onKeyedShelf is onShelf for a keyed request whose table is not pinned. A namespace needs no pin, because a document's company
// follows from its name. Each message that f sends has a number, so f runs again only for reasons that a repetition shares.
func (h *Heap) onKeyedShelf(ctx context.Context, name string, find func(*message.Directory, string) (*shelf, error), f func(s *shelf) error) error {
	d, fresh, refusals := h.directory(), false, 0
	for {
		before := h.seqs.issued()
		s, err := find(d, name)
		if former := h.formerNamespace(d, name); fresh && former != nil {
			if failed := f(former); message.CodeOf(failed) != message.Missing || errors.As(failed, new(markRefusal)) {
				err = failed
			}
		} else if err == nil {
			err = f(s)
		}
		switch code := message.CodeOf(err); {
		case errors.As(err, new(markRefusal)):
			if refusals++; refusals > 1 {
				return err
			}
		case fresh || h.seqs.issued() != before || code != message.InvalidArgument && code != message.Missing && code != message.Forbidden:
			return err
		}
		if d, err = h.decided(ctx); err != nil {
			return err
		}
		fresh = true
	}
}

// formerNamespace returns a stand-in for a namespace that was removed, or nil. It leads a repetition to the company that
// remembers the first attempt. That company refuses every new change of it.
func (h *Heap) formerNamespace(d *message.Directory, name string) *shelf {
	for _, x := range d.Former {
		if x.Name != name || d.Table(name) != nil {
			continue
		}
		s, err := h.shelved(&message.Directory{Tables: []message.Table{{Name: name, ID: strings.Repeat("0", 16), Key: "text", Companies: x.Companies,
			Types: []json.RawMessage{json.RawMessage(`"` + message.TypeDocument + `"`)}, Pager: &message.Pager{Kind: message.PagerKinds()[0]}}}}, name)
		if err == nil {
			standIn := *s
			standIn.mark = impossibleVersion
			return &standIn
		}
	}
	return nil
}

// changeKeyed sends a CHANGE whose first item checks the table's mark, and waits for transactions that lock its keys. failed is
// the number, from 1, of another check that does not hold, or 0.
func (h *Heap) changeKeyed(ctx context.Context, c message.CompanyID, s *shelf, items []message.Item) (a *message.Message, failed uint64, err error) {
	for {
		a, err = h.changeKeys(ctx, c, items...)
		switch {
		case message.CodeOf(err) != message.Conflict:
			return a, 0, err
		case a.Txn.IsZero() && a.Value == 1:
			if k, lost := h.getKey(ctx, c, s.gone()); lost == nil && k.version != 0 && k.kind == markReadonly {
				return a, 0, markRefusal{s.readonly()}
			}
			return a, 0, markRefusal{s.removed()}
		case a.Txn.IsZero():
			return a, a.Value, err
		case !h.awaitTransaction(ctx, c, a.Txn):
			return a, 0, stillBlocked(err)
		}
	}
}

// changeKeyOnce is changeKey for a keyed request.
func (h *Heap) changeKeyOnce(ctx context.Context, c message.CompanyID, s *shelf, when uint64, items []message.Item) (version uint64, said []byte, err error) {
	key := items[len(items)-1].Key
	a, failed, err := h.changeKeyed(ctx, c, s, items)
	switch {
	case err == nil:
		return a.Length, a.Data, nil
	case failed == 0:
		return 0, nil, s.explainFull(err, a, c, key)
	}
	k, err := h.getKey(ctx, c, key)
	switch {
	case err != nil:
		return 0, nil, err
	case k.version == when:
		return k.version, nil, errChangedSince
	}
	return k.version, nil, conflict(k.version, when)
}

var errChangedSince = message.Errorf(message.Conflict, "the key did not have the expected version when this request was first received; nothing was done; to try again, use a new key")

// removeKeyOnce removes a key for a keyed request, if it has the version when. It returns what it last read of the key, and
// absent if the key did not exist.
func (h *Heap) removeKeyOnce(ctx context.Context, s *shelf, full []byte, when uint64, absent error) (keyed, error) {
	c := s.place(full)
	for {
		k, err := h.getKey(ctx, c, full)
		if err != nil {
			return k, err
		}
		items := []message.Item{{Kind: message.CheckKey, Key: s.gone(), Value: s.mark}, {Kind: message.CheckKey, Key: full, Value: k.version}}
		switch {
		case k.version == 0: // perhaps removed by the first attempt; otherwise check 3 fails, and the company remembers that
			items = append(items, message.Item{Kind: message.CheckKey, Key: full, Value: impossibleVersion})
		case when != AnyVersion:
			items[1].Value = when
		}
		_, failed, err := h.changeKeyed(ctx, c, s, append(items, message.Item{Kind: message.DropKey, Key: full}))
		switch {
		case failed == 0:
			return k, err
		case failed == 3:
			return k, absent
		case when == k.version:
			return k, errChangedSince
		case when != AnyVersion:
			return k, conflict(k.version, when)
		}
	}
}

// removeRowOnce is TableRemove for a keyed request.
func (h *Heap) removeRowOnce(ctx context.Context, s *shelf, key string, when uint64) error {
	b, err := s.key.Parse(key)
	if err != nil {
		return err
	}
	full, err := s.full(spaceKeys, b)
	if err != nil {
		return err
	}
	k, err := h.removeKeyOnce(ctx, s, full, when, errNoKey(s.Name, key))
	if err != nil || k.version == 0 || k.kind&inPieces == 0 {
		return err
	}
	m, err := parseManifest(k.value)
	if err != nil {
		return err
	}
	return h.dropUnusedUpload(ctx, s, full, &m)
}

// dropUnusedUpload removes the pieces of an upload, unless the key refers to them. A remembered answer does not tell: it may be
// about the upload of another attempt.
func (h *Heap) dropUnusedUpload(ctx context.Context, s *shelf, full []byte, m *manifest) error {
	k, err := h.getKey(ctx, s.place(full), full)
	if err != nil || k.version != 0 && string(k.value) == string(m.encode()) {
		return err
	}
	if err := h.dropUpload(ctx, s, m); message.CodeOf(err) != message.Missing { // otherwise they go with the table
		return err
	}
	return nil
}
