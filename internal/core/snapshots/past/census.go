package past

import (
	"encoding/hex"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// Census counts the keys of the tables in a snapshot file, in the one pass of ReadFile. A chunk precedes the list that says what
// it is, so Census counts the keys of every chunk that looks like a leaf, and later adds up those in the companies' trees.
// The zero value is ready to use.
type Census struct {
	Dropped []string // the IDs of the tables that were being dropped; set by Keys
	lists   map[image.Name][]image.Name
	leaves  map[image.Name][]tableKeys
	sizes   map[image.Name]uint64
}

// tableKeys is the number of users' keys of one table.
type tableKeys struct {
	table   [message.TableID]byte
	keys    uint64
	dropped bool
}

// Take is the last argument of ReadFile.
func (c *Census) Take(name image.Name, p image.Piece) error {
	if c.lists == nil {
		c.lists, c.leaves, c.sizes = map[image.Name][]image.Name{}, map[image.Name][]tableKeys{}, map[image.Name]uint64{}
	}
	switch p.Kind {
	case image.List:
		names, err := p.Names()
		c.lists[name] = slices.Clone(names)
		return err
	case image.Bytes:
		if keys, entries, size := keytree.LeafKeys(p); keys != nil {
			c.leaves[name], c.sizes[name] = countKeys(keys, entries), size
		}
	}
	return nil
}

func countKeys(sorted [][]byte, entries []keytree.Entry) (all []tableKeys) {
	for i, key := range sorted {
		if slots.IsMarker(key) && entries[i].Kind == slots.MarkerDropped {
			all = append(all, tableKeys{table: [message.TableID]byte(key), dropped: true})
		}
		if len(key) <= message.TableID || key[message.TableID] != message.TableKeys {
			continue
		}
		if table := [message.TableID]byte(key); len(all) == 0 || all[len(all)-1].table != table {
			all = append(all, tableKeys{table: table})
		}
		all[len(all)-1].keys++
	}
	return all
}

// Keys returns the number of keys or documents by the ID of their table, and their size with the values. It returns nil if the
// file does not show them, because it is incremental, or has format 5, which stores no trees of keys.
func (c *Census) Keys(f File) (_ map[string]uint64, size uint64) {
	if f.Base != nil || f.Record.Format == 0 {
		return nil, 0
	}
	var pending []image.Name
	for _, n := range f.Images {
		if part := f.Parts[n]; part.Keys > 0 {
			state := c.lists[part.State]
			if len(state) != 3 { // see image.Company.Keys
				return nil, 0
			}
			pending = append(pending, state[1])
		}
	}
	counts, seen := map[string]uint64{}, image.Names{}
	for len(pending) > 0 {
		name := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		size += c.sizes[name]
		for _, t := range c.leaves[name] {
			id := hex.EncodeToString(t.table[:])
			if counts[id] += t.keys; t.dropped {
				c.Dropped = append(c.Dropped, id)
			}
		}
		if _, again := seen[name]; !again { // a forged file could repeat a list at every level
			seen[name], pending = struct{}{}, append(pending, c.lists[name]...)
		}
	}
	return counts, size
}
