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

// This file finds the keys of a table, or the documents of a namespace, that differ between two snapshots. A key's entry holds
// only the address of its value, and the value itself is in the company's memory. Reading all values would be slow, so the
// comparison has two steps:
//
//  1. findKeys compares the entries, and collects the keys that may differ. A key is unchanged if its entry is the same in both
//     snapshots, and its value is on pages that are the same too.
//  2. compareValues reads and hashes the values of those candidates, and removes the keys that turn out to be equal.
//
// Throughout, "from" is the first snapshot and "to" is the second.

// readBatch is how many bytes of adjacent values Diff reads at once.
const readBatch = 1 << 20

// cell is a key's entry: the key and the location of its value. It has no version, so that equal entries compare as ==.
type cell struct {
	Key      string
	Address  message.Addr // 0 if the value is empty
	Size     uint64
	Kind     uint64 // identifies the value's type
	Deadline uint64 // when the key expires, in Unix milliseconds; 0 if never
}

// keyDiff is a key whose value or deadline may differ. from is nil if the key was added, and to is nil if it was removed.
type keyDiff struct {
	key      string // encoded, without the table's prefix
	from, to *value
	detail   string // as in Change; set by compareValues
}

// value locates a value, so that it can be read and compared. Comparing the keys' versions instead would not work. A restore
// gives every key a new version, and two clusters that were restored from the same file use the same versions for different
// values.
type value struct {
	at         message.Addr
	size, kind uint64
	deadline   uint64
	document   bool              // the value is a document, so it is stored with its edit history
	sum        [sha256.Size]byte // set by hashValues
}

// cells lists the keys of table t in one company, in order and without their prefix. A stored key's prefix is the table's ID and
// one byte, space, which distinguishes users' keys (message.TableKeys) from internal ones. The list is empty if t is nil.
func (h *Heap) cells(t *message.Table, id message.CompanyID, space byte) iter.Seq2[cell, error] {
	return func(yield func(cell, error) bool) {
		if t == nil || !slices.Contains(h.Record.Companies, id) {
			return
		}
		from, before, err := keyRange(t, space)
		if err == nil {
			err = h.eachKey(id, []byte(from), []byte(before), func(key []byte, e keytree.Entry) bool {
				c := cell{
					Key:      string(key[len(from):]),
					Address:  e.At,
					Size:     e.Size(),
					Kind:     e.Kind,
					Deadline: e.Deadline(),
				}
				return yield(c, nil)
			})
		}
		if err != nil {
			yield(cell{}, err)
		}
	}
}

// findKeys collects in t.keys the keys of a table that may differ, without reading any value. t.from and t.to are the table's
// definitions in the two snapshots, or nil.
func (d *differ) findKeys(t *tableDiff) error {
	companies := slices.Concat(d.from.Record.Companies, d.to.Record.Companies)
	slices.Sort(companies)
	byKey := func(a, b *cell) int { return strings.Compare(a.Key, b.Key) }
	for _, id := range slices.Compact(companies) { // each company that is in either snapshot
		before := d.from.cells(t.from, id, message.TableKeys)
		after := d.to.cells(t.to, id, message.TableKeys)
		// join pairs the cells that have the same key. a or b is nil if only one snapshot has the key.
		err := join(before, after, byKey, func(a, b *cell) error {
			sameCell := a != nil && b != nil && *a == *b
			if sameCell { // the value may still have been overwritten in place
				if touched, err := d.onChangedPage(id, a); err != nil || !touched {
					return err
				}
			}
			key := cmp.Or(a, b).Key // from whichever cell is not nil
			t.keys = append(t.keys, keyDiff{key: key, from: t.locate(a), to: t.locate(b)})
			return nil
		})
		if err != nil {
			return err
		}
	}
	slices.SortFunc(t.keys, func(a, b keyDiff) int { return strings.Compare(a.key, b.key) })

	// A key that has moved to another company was collected twice, once as removed and once as added. Merge those two entries. A
	// key can move, for example, when its table is dropped and created again.
	merged := t.keys[:0]
	for _, k := range t.keys {
		last := len(merged) - 1
		if last >= 0 && merged[last].key == k.key {
			merged[last].from = cmp.Or(merged[last].from, k.from)
			merged[last].to = cmp.Or(merged[last].to, k.to)
		} else {
			merged = append(merged, k)
		}
	}
	t.keys = merged
	return nil
}

// locate returns the value of a cell, or nil if c is nil.
func (t *tableDiff) locate(c *cell) *value {
	if c == nil {
		return nil
	}
	return &value{
		at:       c.Address,
		size:     c.Size,
		kind:     c.Kind,
		deadline: c.Deadline,
		document: t.either().Pager != nil, // either returns the definition that exists; only a namespace has a pager
	}
}

// onChangedPage reports whether any part of a cell's value is stored in a page that differs between the snapshots.
func (d *differ) onChangedPage(id message.CompanyID, c *cell) (bool, error) {
	if c.Size == 0 {
		return false, nil
	}
	changed, err := d.differing(id) // sorted page numbers
	off := uint64(c.Address - id.Base())
	firstPage, lastPage := off/message.PageSize, (off+c.Size-1)/message.PageSize
	i, _ := slices.BinarySearch(changed, firstPage)
	return i < len(changed) && changed[i] <= lastPage, err
}

// compareValues removes the keys whose values and deadlines turn out to be equal, and describes the others.
func (d *differ) compareValues(all []*tableDiff) error {
	// Only values with the same type and size can be equal. Documents are an exception: their stored size includes their edit
	// history, so equal documents can have different sizes.
	mayBeEqual := func(t *tableDiff, k keyDiff) bool {
		if k.from == nil || k.to == nil || k.from.kind != k.to.kind {
			return false
		}
		isDocument := t.to.Pager != nil
		return k.from.size == k.to.size || isDocument
	}

	// Hash the values that may be equal. Empty values and those of content-addressed tables need no hash. They keep a zero sum, and
	// so compare as equal below.
	var from, to []*value
	for _, t := range all {
		if t.either().Key == "content" { // Key is the type of the keys; these are hashes, so equal keys imply equal values
			continue
		}
		for _, k := range t.keys {
			if mayBeEqual(t, k) && k.from.size > 0 && k.to.size > 0 {
				from = append(from, k.from)
				to = append(to, k.to)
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
			sameValue := mayBeEqual(t, k) && k.from.sum == k.to.sum
			switch { // the first case that matches applies; if none does, the key is kept without a detail
			case sameValue && k.from.deadline == k.to.deadline:
				continue
			case k.from != nil && k.from.deadline != 0 && int64(k.from.deadline) <= d.to.Record.TakenMS:
				// The key's deadline in the first snapshot had passed when the second was taken.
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
	var buf, text []byte // reused for each batch, and for the JSON of each document
	for len(all) > 0 {
		// Choose a batch: the next n values, which are in one company and less than a page apart.
		begin := all[0].at
		id, _ := begin.Company()
		end := begin + message.Addr(all[0].size)
		n := 1
		for ; n < len(all); n++ {
			next := all[n]
			nearby := next.at < id.Limit() && next.at-end < message.PageSize
			if !nearby || end-begin >= readBatch {
				break
			}
			end = next.at + message.Addr(next.size)
		}

		// Read the whole batch at once, including the gaps between its values.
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
			if v.document { // compare its JSON, without the edit history
				stored, err := document.ParseStored(content)
				if err != nil {
					return err
				}
				text = stored.AppendJSON(text[:0], false) // false: without the positions of the entries
				content = text
			}
			v.sum = sha256.Sum256(content)
		}
		all = all[n:]
	}
	return nil
}
