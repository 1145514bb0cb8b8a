package client

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"

	"dmalloc/internal/core/table"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// TableRow is a key of a table, as people write it, and its value as JSON.
type TableRow struct {
	Key     string          `json:"key"`
	Value   json.RawMessage `json:"value,omitempty"` // not in lists
	Version uint64          `json:"version"`         // grows with each change; 0: a transaction will set it
	Type    uint64          `json:"type"`            // of the value, by its number in the table
	Size    uint64          `json:"size"`            // bytes of the value, as it is stored

	Bytes []byte    `json:"-"` // of the value, if it has the type bytes; in JSON it is base64
	parts *manifest // of a value in pieces
}

// TableGet reads a key. Missing means that it is not there, or that there is no such table.
//
// This and the other methods for tables are a part of a transaction if ctx is its Tx.
func (h *Heap) TableGet(ctx context.Context, name, key string) (row TableRow, err error) {
	err = h.inTable(ctx, name, func(s *shelf) error {
		k, found, err := h.lookUp(ctx, s, key)
		if err != nil {
			return err
		}
		if row = found; row.parts != nil {
			return message.Errorf(message.InvalidArgument, "the value has %s, too much to show; read it into a file", message.SizeText(row.Size))
		}
		t, err := s.typeOf(k.kind)
		if err != nil {
			return err
		}
		if t.IsBytes() {
			row.Bytes = value(k.value)
		}
		row.Value, err = t.ToJSON(k.value)
		return err
	})
	return row, err
}

// lookUp finds a key, and says of it what a row has, but for the value.
func (h *Heap) lookUp(ctx context.Context, s *shelf, key string) (k keyed, row TableRow, err error) {
	b, err := s.key.Parse(key)
	if err != nil {
		return k, row, err
	}
	full, err := s.full(spaceKeys, b)
	if err != nil {
		return k, row, err
	}
	if k, err = h.fetch(ctx, s, full); err != nil {
		return k, row, err
	}
	if k.version == 0 && !k.pending {
		return k, row, errNoKey(s.Name, key)
	}
	row = TableRow{Key: key, Version: k.version, Type: k.kind, Size: uint64(len(k.value))}
	if k.kind&inPieces != 0 {
		m, err := parseManifest(k.value)
		if err != nil {
			return k, row, err
		}
		k.kind &^= inPieces
		row.Type, row.Size, row.parts = k.kind, m.size, &m
	}
	return k, row, nil
}

// typeOf is the type that has a number. One that this client does not know yet is in a newer directory.
func (s *shelf) typeOf(kind uint64) (*table.Type, error) {
	if kind == 0 || kind > uint64(len(s.types)) {
		return nil, message.Errorf(message.Missing, "the table %s has no type %d", s.Name, kind)
	}
	return s.types[kind-1], nil
}

// TablePut sets a key to a value, which is JSON, if the key has the version when: AnyVersion, ExistingVersion, NoVersion, or one that was read.
// Conflict means that it has another one, which the row then has. In a table with keys by content the key is empty or that of the value.
func (h *Heap) TablePut(ctx context.Context, name, key string, value []byte, when uint64) (row TableRow, err error) {
	err = h.inTable(ctx, name, func(s *shelf) error {
		if err := s.plain(); err != nil {
			return err
		}
		t, kind := s.newest()
		v, err := t.FromJSON(value)
		if err != nil {
			return err
		}
		row, err = h.putValue(ctx, s, key, v, kind, when)
		return err
	})
	return row, err
}

func tooMuch(size int) error {
	return message.Errorf(message.InvalidArgument, "the value has %d bytes, and at most %d are possible", size, message.MaxValue)
}

// putValue puts a value that is encoded.
func (h *Heap) putValue(ctx context.Context, s *shelf, key string, v []byte, kind, when uint64) (row TableRow, err error) {
	if len(v) > message.MaxValue {
		return row, tooMuch(len(v))
	}
	if key == "" && !s.key.Content {
		return row, message.Errorf(message.InvalidArgument, "a key is missing: those of the table %s are %s", s.Name, s.Key)
	}
	if s.key.Content {
		sum := table.Digest(sha256.Sum256(v)).String()
		if key != "" && key != sum {
			return row, wrongDigest(sum, key)
		}
		key = sum
	}
	b, err := s.key.Parse(key)
	if err != nil {
		return row, err
	}
	full, err := s.full(spaceKeys, b)
	if err != nil {
		return row, err
	}
	row = TableRow{Key: key, Type: kind, Size: uint64(len(v))}
	v = value(v)
	if s.key.Content && when == AnyVersion { // equal values are stored once
		row.Version, err = h.putContent(ctx, s, full, v, kind)
		return row, err
	}
	row.Version, err = h.put(ctx, s, full, v, kind, when)
	return row, err
}

// putContent sets a key that is derived from its value, unless it exists, and returns its version.
func (h *Heap) putContent(ctx context.Context, s *shelf, full, value []byte, kind uint64) (uint64, error) {
	version, err := h.put(ctx, s, full, value, kind, NoVersion)
	switch {
	case message.CodeOf(err) != message.Conflict:
		return version, err
	case txOf(ctx) != nil:
		return version, nil
	}
	return pinned(ctx, h, "existing version", func() (uint64, error) {
		if version == 0 { // removed since
			return 0, err
		}
		return version, nil
	})
}

// TableRemove removes a key, if it has the version when. Missing means that it is not there.
func (h *Heap) TableRemove(ctx context.Context, name, key string, when uint64) error {
	if when == ExistingVersion { // a removal always requires that
		when = AnyVersion
	}
	return h.inTable(ctx, name, func(s *shelf) error {
		if err := s.plain(); err != nil {
			return err
		}
		if h.mayRepeat(ctx) {
			return h.removeRowOnce(ctx, s, key, when)
		}
		for {
			k, row, err := h.lookUp(ctx, s, key)
			if err != nil {
				return err
			}
			b, _ := s.key.Parse(key) // lookUp has found it
			full, _ := s.full(spaceKeys, b)
			if when != AnyVersion && k.version != when {
				return conflict(k.version, when)
			}
			if k.pending {
				_, err = h.put(ctx, s, full, nil, 0, AnyVersion)
				return err
			}
			if row.parts != nil && txOf(ctx) != nil {
				return message.Errorf(message.InvalidArgument, "a value of %s cannot be removed in a transaction; remove it after that", message.SizeText(row.Size))
			}
			if _, err = h.put(ctx, s, full, nil, 0, k.version); err == nil && row.parts != nil {
				return h.dropUpload(ctx, s, row.parts)
			}
			if message.CodeOf(err) != message.Conflict || when != AnyVersion {
				return err
			}
		}
	})
}

// MaxTableList is how many keys TableList lists at once.
const MaxTableList = 4096

// TableList lists keys in their order, from one on or from where it would be; "" is the first. The keys have no values. next is the
// key after the last one, empty at the end. The page shows the table as it was at one instant.
func (h *Heap) TableList(ctx context.Context, name, from string, most int) (rows []TableRow, next string, err error) {
	if most < 1 || most > MaxTableList {
		return nil, "", message.Errorf(message.InvalidArgument, "a list has 1 to %d keys, not %d", MaxTableList, most)
	}
	err = h.inTable(ctx, name, func(s *shelf) error {
		b, err := s.key.From(from)
		if err != nil {
			return err
		}
		begin, err := s.full(spaceKeys, b)
		if err != nil {
			return err
		}
		all, after, err := h.listSized(ctx, s, begin, most)
		if err != nil {
			return err
		}
		rows, next = make([]TableRow, len(all)), ""
		for i, r := range all {
			key, err := s.key.Text(r.Key[len(s.id)+1:])
			if err != nil {
				return err
			}
			rows[i] = TableRow{Key: key, Version: r.Version, Type: r.Kind, Size: r.Size}
		}
		if after != nil {
			next, err = s.key.Text(after[len(s.id)+1:])
		}
		return err
	})
	return rows, next, err
}

// scan lists keys of all companies, in order and most of them at most.
func (h *Heap) scan(ctx context.Context, s *shelf, from, before []byte, most int) ([]message.Row, error) {
	companies := make([]message.CompanyID, s.Companies-1)
	for i := range companies {
		companies[i] = message.CompanyID(i + 1)
	}
	parts, tx := make([][]message.Row, len(companies)), txOf(ctx)
	one := func(c message.CompanyID) (err error) {
		parts[c-1], err = h.scanOne(ctx, tx, s, c, from, before, most)
		return err
	}
	var err error
	if tx == nil && pastOf(ctx) == nil {
		err = wait.Each(companies, one)
	} else { // only one goroutine may use it
		for _, c := range companies {
			if err = one(c); err != nil {
				break
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return firstRows(parts, most), nil
}

// scanOne lists the keys of one company.
func (h *Heap) scanOne(ctx context.Context, tx *Tx, s *shelf, c message.CompanyID, from, before []byte, most int) (all []message.Row, err error) {
	if tx != nil {
		tx.inUse(c, s)
	}
	for {
		var rows []message.Row
		var more bool
		if p := pastOf(ctx); p != nil {
			rows, more, err = p.Keys(c, from, before, uint64(most-len(all)))
		} else if tx == nil {
			rows, more, err = h.scanKeys(ctx, c, from, before, uint64(most-len(all)))
		} else {
			rows, more, err = tx.scanKeys(c, from, before, uint64(most-len(all)))
		}
		if all = append(all, rows...); err != nil || !more || len(all) >= most || len(rows) == 0 {
			return all, err
		}
		from = append(slices.Clone(rows[len(rows)-1].Key), 0)
	}
}

// TablePlace is the company that has a key, whether it is there or not.
func (h *Heap) TablePlace(ctx context.Context, name, key string) (c message.CompanyID, err error) {
	err = h.inTable(ctx, name, func(s *shelf) error {
		b, err := s.key.Parse(key)
		if err != nil {
			return err
		}
		full, err := s.full(spaceKeys, b)
		c = s.place(full)
		return err
	})
	return c, err
}
