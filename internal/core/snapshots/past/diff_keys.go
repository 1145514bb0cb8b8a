package past

import (
	"cmp"
	"crypto/sha256"
	"iter"
	"slices"
	"strings"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// readBatch is how many bytes of adjacent values Diff reads at once.
const readBatch = 1 << 20

// cell is a key and the location of its value.
type cell struct {
	Key        string
	Address    message.Addr // 0 if the value is empty
	Size, Kind uint64
	Deadline   uint64
}

// keyDiff is a key whose value or deadline may differ. from is nil if the key was added, and to is nil if it was removed.
type keyDiff struct {
	key      string // encoded, without the table's prefix
	from, to *value
	detail   string // as in Change; set by compareValues
}

// value locates a value. Versions cannot replace it: a restore renews them all, and two clusters that started
// from the same file issue the same versions for different values.
type value struct {
	at         message.Addr
	size, kind uint64
	deadline   uint64
	document   bool
	sum        [sha256.Size]byte // set by hashValues
}

// cells lists the keys that a company has in one key space of a table, without their prefix. t may be nil.
func (h *Heap) cells(t *message.Table, id message.CompanyID, space byte) iter.Seq2[cell, error] {
	return func(yield func(cell, error) bool) {
		if t == nil || !slices.Contains(h.Record.Companies, id) {
			return
		}
		from, before, err := keyRange(t, space)
		if err == nil {
			err = h.eachKey(id, []byte(from), []byte(before), func(key []byte, e keytree.Entry) bool {
				return yield(cell{string(key[len(from):]), e.At, e.Size(), e.Kind, e.Deadline()}, nil)
			})
		}
		if err != nil {
			yield(cell{}, err)
		}
	}
}

// findKeys collects the keys of a table that may differ, without reading any value.
func (d *differ) findKeys(t *tableDiff) error {
	companies := slices.Concat(d.from.Record.Companies, d.to.Record.Companies)
	slices.Sort(companies)
	for _, id := range slices.Compact(companies) {
		err := join(d.from.cells(t.from, id, message.TableKeys), d.to.cells(t.to, id, message.TableKeys),
			func(a, b *cell) int { return strings.Compare(a.Key, b.Key) },
			func(a, b *cell) error {
				if a != nil && b != nil && *a == *b {
					if touched, err := d.touched(id, a); err != nil || !touched {
						return err
					}
				}
				t.keys = append(t.keys, keyDiff{key: cmp.Or(a, b).Key, from: t.locate(a), to: t.locate(b)})
				return nil
			})
		if err != nil {
			return err
		}
	}
	slices.SortFunc(t.keys, func(a, b keyDiff) int { return strings.Compare(a.key, b.key) })
	// A table that was created again may keep the same key in another company.
	merged := t.keys[:0]
	for _, k := range t.keys {
		if n := len(merged) - 1; n >= 0 && merged[n].key == k.key {
			merged[n].from, merged[n].to = cmp.Or(merged[n].from, k.from), cmp.Or(merged[n].to, k.to)
		} else {
			merged = append(merged, k)
		}
	}
	t.keys = merged
	return nil
}

func (t *tableDiff) locate(c *cell) *value {
	if c == nil {
		return nil
	}
	return &value{at: c.Address, size: c.Size, kind: c.Kind, deadline: c.Deadline, document: t.either().Pager != nil}
}

// touched reports whether a value is stored in a page that differs between the snapshots.
func (d *differ) touched(id message.CompanyID, c *cell) (bool, error) {
	if c.Size == 0 {
		return false, nil
	}
	pages, err := d.differing(id)
	off := uint64(c.Address - id.Base())
	i, _ := slices.BinarySearch(pages, off/message.PageSize)
	return i < len(pages) && pages[i] <= (off+c.Size-1)/message.PageSize, err
}

// compareValues removes the keys whose values and deadlines turn out to be equal, and describes the others.
func (d *differ) compareValues(all []*tableDiff) error {
	// Only values with the same type and size can be equal. The size of a document includes its edit history.
	mayBeEqual := func(t *tableDiff, k keyDiff) bool {
		return k.from != nil && k.to != nil && k.from.kind == k.to.kind && (k.from.size == k.to.size || t.to.Pager != nil)
	}
	var from, to []*value
	for _, t := range all {
		if t.either().Key == "content" { // the key is the hash of the value, so both sums stay zero
			continue
		}
		for _, k := range t.keys {
			if mayBeEqual(t, k) && k.from.size > 0 && k.to.size > 0 {
				from, to = append(from, k.from), append(to, k.to)
			}
		}
	}
	if err := d.from.hashValues(from); err != nil {
		return err
	}
	if err := d.to.hashValues(to); err != nil {
		return err
	}
	for _, t := range all {
		differing := t.keys[:0]
		for _, k := range t.keys {
			switch sameValue := mayBeEqual(t, k) && k.from.sum == k.to.sum; {
			case sameValue && k.from.deadline == k.to.deadline:
				continue
			case k.from != nil && k.from.deadline != 0 && int64(k.from.deadline) <= d.to.Record.TakenMS:
				k.detail = "expired"
				t.expired++
			case sameValue:
				k.detail = "deadline"
			case k.from != nil && k.to != nil && k.from.deadline != k.to.deadline:
				k.detail = "value, deadline"
			}
			differing = append(differing, k)
		}
		t.keys = differing
	}
	return nil
}

// hashValues sets the sum of each value. It reads them in address order, because key order would fetch a page again for
// every value in it.
func (h *Heap) hashValues(all []*value) error {
	slices.SortFunc(all, func(a, b *value) int { return cmp.Compare(a.at, b.at) })
	var buf, text []byte
	for len(all) > 0 {
		begin := all[0].at
		id, _ := begin.Company()
		n, end := 1, begin+message.Addr(all[0].size)
		for ; n < len(all) && all[n].at < id.Limit() && all[n].at-end < message.PageSize && end-begin < readBatch; n++ {
			end = all[n].at + message.Addr(all[n].size)
		}
		p, err := h.part(id)
		if err != nil {
			return err
		}
		buf = slices.Grow(buf[:0], int(end-begin))[:end-begin]
		if err := p.read(h.src, buf, uint64(begin-id.Base())); err != nil {
			return err
		}
		for _, v := range all[:n] {
			content := buf[v.at-begin:][:v.size]
			if v.document {
				stored, err := document.ParseStored(content)
				if err != nil {
					return err
				}
				text = stored.AppendJSON(text[:0], false)
				content = text
			}
			v.sum = sha256.Sum256(content)
		}
		all = all[n:]
	}
	return nil
}
