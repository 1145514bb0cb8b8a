package fence

import (
	"slices"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// access is a request's use of a key, or of a whole table.
type access struct {
	key   []byte // starts with the table's ID, which takes message.TableID bytes
	whole bool   // it concerns the whole table, or a range of it
	kind  uint16 // the version of the table's type with which a row is written, from 1; 0 if no row is written
}

// touches reports whether the access concerns one of the given slots of its table.
func (x access) touches(t *message.Table, sorted []int) bool {
	if x.whole {
		return true
	}
	_, found := slices.BinarySearch(sorted, slots.LayoutOf(t).Slot(x.key))
	return found
}

// accesses yields what a request reads and writes of tables. It leaves out markers, and the steps of moves and repairs.
func (c *catalog) accesses(m *message.Message, yield func(access) bool) {
	// yieldKey yields the access to one key, and reports whether to go on. kind is the type of the value that is written, or 0.
	yieldKey := func(key []byte, kind uint64) bool {
		if !slots.Placed(key) { // it belongs to no slot
			return true
		}
		if key[message.TableID] != message.TableKeys { // an internal key, and not a user's row
			kind = 0
		}
		return yield(access{key: key, kind: uint16(kind)}) // the conversion drops the flags that clients keep in the higher bits
	}

	switch m.Op {
	case message.GET:
		yieldKey(m.Data, 0) // Data is the key

	case message.BATCH, message.GATHER:
		if m.Value != uint64(message.CHANGE) && m.Value != uint64(message.GET) { // Value is the operation of the elements
			return // its elements are not keys
		}
		var x message.Element
		for all := m.Elements(); all.Next(&x); {
			if !yieldKey(x.Key, x.Type) {
				return
			}
		}

	// These requests carry a list of items, each of which checks or changes a key or a range.
	case message.CHANGE, message.PREPARE, message.LOOK, message.SCAN, message.REFRESH, message.PIN:
		var buffer [4]message.Item                            // enough for a change of one key
		items, _ := message.ParseItemsInto(buffer[:], m.Data) // the company refuses invalid ones
		if slices.ContainsFunc(items, setsPlacementRecord) {
			return
		}
		for i := range items {
			x := &items[i]
			isRange := x.Kind == message.CheckKeys || x.Kind == message.DropKeys
			var more bool
			switch {
			case isRange && len(x.Key) >= message.TableID:
				more = yield(access{key: x.Key, whole: true})
			case x.Kind == message.SetKey:
				more = yieldKey(x.Key, x.Value) // Value is the type
			default:
				more = yieldKey(x.Key, 0)
			}
			if !more {
				return
			}
		}

	case message.FEED, message.SNAP:
		for id, t := range c.byID {
			if covers(m, id, t) && !yield(access{key: []byte(id), whole: true}) {
				return
			}
		}
	}
}

// setsPlacementRecord reports whether an item writes a table's placement record, as only the steps of moves and repairs do.
func setsPlacementRecord(x message.Item) bool {
	return x.Kind == message.SetKey && slots.IsRecord(x.Key)
}

// covers reports whether a change feed or a snapshot includes a table. A feed lists the IDs of its tables in Data. One that lists
// none covers all namespaces of documents (the tables with a Pager), or all tables if it is a feed of keys.
func covers(m *message.Message, id string, t *message.Table) bool {
	if m.Op == message.SNAP {
		return m.Value == message.SnapHold // the step that captures the company, with all of its tables
	}
	for named := range slices.Chunk(m.Data, message.TableID) {
		if string(named) == id {
			return true
		}
	}
	return len(m.Data) == 0 && (t.Pager != nil || m.FeedRequest().Kind == message.KeyFeed)
}
