package past

import (
	"encoding/hex"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// Census counts the keys of the tables in a snapshot file, during a single pass of ReadFile. Keys are stored in the leaves of
// the companies' key trees. The file has children before their parents, so when Census sees a chunk, it cannot yet tell whether
// the chunk belongs to such a tree. It therefore counts the keys of every chunk that looks like a leaf, and Keys later adds up
// the leaves that the trees refer to. The zero value is ready to use.
type Census struct {
	Dropped []string // the IDs of the tables that were being dropped; set by Keys

	lists  map[image.Name][]image.Name // the children of each List chunk
	leaves map[image.Name][]tableKeys  // the keys in each leaf, by table
	sizes  map[image.Name]uint64       // the size of each leaf's keys and values
}

// tableKeys is the number of users' keys of one table.
type tableKeys struct {
	table   [message.TableID]byte
	keys    uint64
	dropped bool // the leaf has the table's marker, which says that the table is being dropped
}

// Take records one chunk. Pass it as the last argument of ReadFile.
func (c *Census) Take(name image.Name, p image.Piece) error {
	if c.lists == nil {
		c.lists = map[image.Name][]image.Name{}
		c.leaves = map[image.Name][]tableKeys{}
		c.sizes = map[image.Name]uint64{}
	}

	switch p.Kind {
	case image.List:
		names, err := p.Names()
		c.lists[name] = slices.Clone(names)
		return err
	case image.Bytes:
		if keys, entries, size := keytree.LeafKeys(p); keys != nil { // the chunk looks like a leaf
			c.leaves[name] = countKeys(keys, entries)
			c.sizes[name] = size
		}
	}
	return nil
}

// countKeys counts the keys of one leaf by table. The keys of a table are adjacent, because they start with its ID.
func countKeys(sorted [][]byte, entries []keytree.Entry) (all []tableKeys) {
	for i, key := range sorted {
		if slots.IsMarker(key) && entries[i].Kind == slots.MarkerDropped {
			all = append(all, tableKeys{table: [message.TableID]byte(key), dropped: true})
		}

		// The byte after the table's ID distinguishes users' keys (TableKeys) from internal ones, which are not counted.
		if len(key) <= message.TableID || key[message.TableID] != message.TableKeys {
			continue
		}
		table := [message.TableID]byte(key)
		if len(all) == 0 || all[len(all)-1].table != table {
			all = append(all, tableKeys{table: table})
		}
		all[len(all)-1].keys++
	}
	return all
}

// Keys returns the number of keys or documents by the ID of their table, and their size with the values. It returns nil if the
// file does not show them, because it is incremental, or has format 5, which stores no trees of keys.
func (c *Census) Keys(f File) (_ map[string]uint64, size uint64) {
	if f.Base != nil || f.Record.Format == 0 { // a record of format 5 does not state its format
		return nil, 0
	}

	// Find the root of each company's tree of keys. The state of a company with keys is a list of three parts: what precedes the
	// keys, their tree, and what follows them.
	var pending []image.Name
	for _, n := range f.Images {
		if part := f.Parts[n]; part.Keys > 0 {
			state := c.lists[part.State]
			if len(state) != 3 {
				return nil, 0
			}
			pending = append(pending, state[1])
		}
	}

	// Walk the companies' key trees, and add up their leaves.
	counts := map[string]uint64{}
	seen := image.Names{}
	for len(pending) > 0 {
		name := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		size += c.sizes[name]
		for _, t := range c.leaves[name] {
			id := hex.EncodeToString(t.table[:])
			counts[id] += t.keys
			if t.dropped {
				c.Dropped = append(c.Dropped, id)
			}
		}
		if _, again := seen[name]; !again { // a forged file could repeat a list at every level
			seen[name] = struct{}{}
			pending = append(pending, c.lists[name]...)
		}
	}
	return counts, size
}
