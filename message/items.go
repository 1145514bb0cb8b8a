package message

import (
	"bytes"
	"encoding/binary"
)

// A transaction is a list of items for each company that it touches (section 17). An item is either a check, which validates
// something that the client has read, or a change. The company applies the changes only if all checks pass. This file defines
// items and their encoding, which is the Data of CHANGE, PREPARE and LOOK.

// ItemKind says what an Item checks or changes. The numbers are part of the wire format, so only append to the list.
type ItemKind uint8

const (
	CheckBytes ItemKind = iota + 1 // the Size bytes at Address must equal Data; if Size exceeds MaxPlain, Data is their SHA-256
	SetBytes                       // write Data at Address
	AddWord                        // add Value to the 8 bytes at Address
	CheckKey                       // Key must have version Value, or not exist if Value is 0; see also ExistingVersion
	CheckKeys                      // the first Size keys in [Key, Last) must have the digest Data
	SetKey                         // set Key to Data, of type Value
	DropKey                        // delete Key
	TakeBlock                      // allocate the Size bytes at Address, which are in the reservation Of in this company
	FreeBlock                      // free the allocation of Size bytes at Address
	EditKey                        // merge the edit in Data into the document at Key, of type Value
	ExtendKey                      // make Key, which must exist, expire after TTL, or never if that is 0; its value and version stay
	MoveKeys                       // remove the keys in [Key, Last) that the table's placement record assigns to another company
	DropKeys                       // delete the first keys in [Key, Last), as many as one step allows; Value is 0 or DropQuietly
	itemEnd
)

const (
	// MaxTxItems and MaxTxBytes limit the items that a transaction has in one company, and their encoding. A transaction whose
	// total is within them therefore fits wherever its data is stored.
	MaxTxItems = 16384
	MaxTxBytes = 4 << 20
	// MaxWeight is the largest factor by which those two limits, and others, are multiplied for a company that takes the data of
	// several. A part of a transaction is one Raft entry, which must fit in a replica's queues.
	MaxWeight = 8
	// MaxPartItems and MaxPartBytes are therefore the most that a message can have.
	MaxPartItems = MaxWeight * MaxTxItems
	MaxPartBytes = MaxWeight * MaxTxBytes
	// MaxItems is the number of items or keys in one step of a long task, such as a move or the removal of a range.
	MaxItems = 4096
	// MaxPlain is the size up to which a CheckBytes carries the expected bytes instead of their hash. It is also the size of a
	// SHA-256 digest, so the Data of a check is never longer.
	MaxPlain = 32
	// MaxKey is the maximum length of a key in bytes, including the ID of its table.
	MaxKey = 1024
)

const (
	// DropQuietly, as the Value of a DropKeys, leaves the deletions out of the change feed if the table is being dropped. The
	// table's marker, an internal key, says so. Watches on keys end when that marker is set, so nobody needs the deletions, and
	// they would only evict the changes of other tables from the feed's buffer.
	DropQuietly = 1
)

// CounterForm says how the value of a key stores a signed 64-bit integer. The numbers are part of the wire format.
type CounterForm uint8

const (
	CounterInt   CounterForm = iota + 1 // as a CBOR integer
	CounterText                         // as decimal digits in a CBOR string
	CounterBytes                        // as bare decimal digits
)

// Item is one check or change that a transaction makes in a company.
type Item struct {
	Kind ItemKind
	// Route says how the client found the company of a table whose keys have moved. Its meaning depends
	// on the item:
	//
	//   - In an item about one key, it is the company that had the key's slot when the table was created, or 0 if that is the
	//     company that receives the item.
	//   - A CheckKeys, a DropKeys and a change of the table's marker (an internal key that each company has) concern all of the
	//     table's companies. In those, it is the number of companies, including the directory, to which the client sends the
	//     item.
	Route uint8
	// KeepDeadline makes a SetKey leave the key's deadline as it is. The key must exist, unless the item
	// is an increment, whose TTL then applies only if it creates the key.
	KeepDeadline bool
	// Counter makes a SetKey an increment if it is not 0. Data is then the number to add to the key's
	// value, in 8 bytes, little endian. A key that does not exist counts as 0.
	Counter CounterForm

	// The comments of the kinds say what the following fields mean. ItemKind.fields lists those that each kind uses.

	Of      Txn // identifies an allocation that spans companies, if the bytes are outside its home company
	Address Addr
	Size    uint64
	Value   uint64
	Key     []byte
	Last    []byte // the end of a range of keys, which is excluded
	Data    []byte

	// TTL is the number of milliseconds after which the key of a SetKey or an ExtendKey expires, measured by the leader's clock.
	// A SetKey without a TTL clears the key's deadline.
	TTL uint64
	// Version, if it is not 0, marks a key that moves between companies. A SetKey stores the key with this version and
	// Deadline. A DropKey is a conflict unless the key has both.
	Version uint64
	// Deadline is when the key expires, in Unix milliseconds; 0 if it does not. A SetKey may have it in place of a TTL.
	Deadline uint64
}

// Changes reports whether the item is a change rather than a check.
func (i *Item) Changes() bool {
	switch i.Kind {
	case SetBytes, AddWord, SetKey, DropKey, TakeBlock, FreeBlock, EditKey, ExtendKey, MoveKeys, DropKeys:
		return true
	}
	return false
}

// IsRange reports whether the item is about the keys in [Key, Last), and not about one key or about bytes.
func (i *Item) IsRange() bool { return i.Kind.fields()&hasLast != 0 }

// Length returns the number of heap bytes that the item covers, or 0 for an item about keys.
func (i *Item) Length() uint64 {
	switch i.Kind {
	case CheckBytes, TakeBlock, FreeBlock:
		return i.Size
	case SetBytes:
		return uint64(len(i.Data))
	case AddWord:
		return 8
	}
	return 0
}

// An item is encoded as follows. The parts in brackets are optional.
//
//	[itemUpdate, options]  kind byte  [Route]  [Of]  [TTL]  [Version, Deadline]  the fields that its kind uses
//
// The kind byte has the ItemKind in its low four bits, and these flags in the high four. Each flag announces an optional part.
const (
	itemOf    = 0x80 // Of
	itemTTL   = 0x40 // TTL
	itemMoved = 0x20 // Version and Deadline
	itemRoute = 0x10 // Route
	itemFlags = itemOf | itemTTL | itemMoved | itemRoute
)

// itemUpdate precedes a SetKey that depends on the key's present state. The options byte after it has KeepDeadline in its lowest
// bit, and Counter in the others.
const itemUpdate = 0x0f

// IsUpdate reports whether the item is a SetKey that depends on the key's present state.
func (i *Item) IsUpdate() bool { return i.KeepDeadline || i.Counter != 0 }

// AppendItem appends the encoding of an item: the kind byte and the optional fields that it indicates; Address, Size and Value as
// varints; then Key, Last and Data, each with a length prefix. Fields that the kind does not use are omitted.
func AppendItem(b []byte, i *Item) []byte {
	if i.IsUpdate() {
		update := byte(i.Counter)<<1 | byte(oneIf(i.KeepDeadline))
		b = append(b, itemUpdate, update)
	}

	kind := byte(i.Kind)
	if !i.Of.IsZero() {
		kind |= itemOf
	}
	if i.TTL != 0 {
		kind |= itemTTL
	}
	if i.Version != 0 || i.Deadline != 0 {
		kind |= itemMoved
	}
	if i.Route != 0 {
		b = append(b, kind|itemRoute, i.Route)
	} else {
		b = append(b, kind)
	}

	if kind&itemOf != 0 {
		b = append(b, i.Of.Client[:]...)
		b = binary.AppendUvarint(b, i.Of.Seq)
	}
	if kind&itemTTL != 0 {
		b = binary.AppendUvarint(b, i.TTL)
	}
	if kind&itemMoved != 0 {
		b = binary.AppendUvarint(b, i.Version)
		b = binary.AppendUvarint(b, i.Deadline)
	}

	// The has* bits are in the order of these arrays, so shifting by the index selects each field's bit.
	fields := i.Kind.fields()
	for f, v := range [...]uint64{uint64(i.Address), i.Size, i.Value} {
		if fields&(hasAddress<<f) != 0 {
			b = binary.AppendUvarint(b, v)
		}
	}
	for f, v := range [...][]byte{i.Key, i.Last, i.Data} {
		if fields&(hasKey<<f) != 0 {
			b = binary.AppendUvarint(b, uint64(len(v)))
			b = append(b, v...)
		}
	}
	return b
}

// The fields that a kind of item can use, in the order of their encoding: three numbers, and then three byte strings.
const (
	hasAddress = 1 << iota
	hasSize
	hasValue
	hasKey
	hasLast
	hasData
)

// fields returns the set of fields that items of this kind use, or 0 for an unknown kind.
func (k ItemKind) fields() int {
	switch k {
	case CheckBytes:
		return hasAddress | hasSize | hasData
	case SetBytes:
		return hasAddress | hasData
	case AddWord:
		return hasAddress | hasValue
	case CheckKey:
		return hasKey | hasValue
	case CheckKeys:
		return hasKey | hasLast | hasSize | hasData
	case SetKey, EditKey:
		return hasKey | hasValue | hasData
	case MoveKeys, DropKeys:
		return hasKey | hasLast | hasValue
	case DropKey, ExtendKey:
		return hasKey
	case TakeBlock, FreeBlock:
		return hasAddress | hasSize
	}
	return 0
}

// ParseItems decodes the items of a transaction. Their slices alias b.
//
// Companies store the texts of its errors, so they must not change: see internal/core/refusal.
func ParseItems(b []byte) ([]Item, error) {
	if len(b) == 0 {
		return nil, nil
	}
	return ParseItemsInto(make([]Item, 0, 2), b) // a change to one key usually comes with a check
}

// ParseItemsInto is like ParseItems, but overwrites buffer and allocates only if that is too small.
func ParseItemsInto(buffer []Item, b []byte) ([]Item, error) {
	all := buffer[:0]
	length := len(b)
	invalid := func(problem string) ([]Item, error) {
		return nil, Errorf(InvalidArgument, "item %d of the transaction has %s", len(all)+1, problem)
	}

	for len(b) > 0 {
		if len(all) == MaxPartItems {
			return nil, Errorf(InvalidArgument, "the transaction has more than %d items in one company; make several of it", MaxPartItems)
		}

		// The kind byte, which itemUpdate may precede.
		var i Item
		if hasUpdatePrefix(b) {
			i.Counter = CounterForm(b[1] >> 1)
			i.KeepDeadline = b[1]&1 != 0
			b = b[2:]
		}
		kind := b[0]
		i.Kind = ItemKind(kind &^ itemFlags)
		b = b[1:]
		fields := i.Kind.fields()
		if fields == 0 || !i.Kind.allows(kind&(itemTTL|itemMoved)) {
			return invalid("a kind that this program does not know")
		}

		// The optional fields that its flags indicate.
		if kind&itemRoute != 0 {
			// Only an item about keys has a Route. Its limit is one above MaxCompany, because it may count the directory too.
			if fields&hasKey == 0 || len(b) == 0 || b[0] == 0 || b[0] > MaxCompany+1 {
				return invalid("a kind that this program does not know")
			}
			i.Route = b[0]
			b = b[1:]
		}
		if kind&itemOf != 0 {
			if fields&hasAddress == 0 || len(b) < len(i.Of.Client) {
				return invalid("no transaction where one belongs")
			}
			copied := copy(i.Of.Client[:], b)
			b = b[copied:]
			var n int
			i.Of.Seq, n = minimalUvarint(b)
			if n <= 0 {
				return invalid("a number that is cut off")
			}
			b = b[n:]
			if i.Of.IsZero() {
				return invalid("a transaction of nobody")
			}
		}
		if kind&(itemTTL|itemMoved) != 0 {
			var ok bool
			b, ok = i.parseTimes(kind, b)
			if !ok {
				return invalid("an invalid TTL, version or deadline")
			}
		}

		// The fields that its kind uses. As in AppendItem, shifting by the index selects each field's bit.
		for f, v := range [...]*uint64{(*uint64)(&i.Address), &i.Size, &i.Value} {
			if fields&(hasAddress<<f) != 0 {
				var n int
				*v, n = minimalUvarint(b)
				if n <= 0 {
					return invalid("a number that is cut off")
				}
				b = b[n:]
			}
		}
		for f, v := range [...]*[]byte{&i.Key, &i.Last, &i.Data} {
			if fields&(hasKey<<f) != 0 {
				size, n := minimalUvarint(b)
				if n <= 0 || size > uint64(len(b)-n) {
					return invalid("bytes that are cut off")
				}
				end := n + int(size)
				*v = b[n:end:end]
				b = b[end:]
			}
		}

		if why := i.invalidReason(); why != "" {
			return invalid(why)
		}
		if len(all) == cap(all) {
			// The slice is full. To grow it only once, estimate the number of remaining items from the average length so far.
			parsedBytes := length - len(b)
			more := min(len(b)*(len(all)+1)/parsedBytes, MaxPartItems-len(all))
			capacity := len(all) + max(more, len(all)/4) + 1
			all = append(make([]Item, 0, capacity), all...)
		}
		all = append(all, i)
	}
	return all, nil
}

// hasUpdatePrefix reports whether b starts with itemUpdate, a valid byte of options, and the kind byte of a SetKey. Of the flags,
// that SetKey may have only itemTTL and itemRoute.
func hasUpdatePrefix(b []byte) bool {
	if len(b) <= 2 || b[0] != itemUpdate {
		return false
	}
	validOptions := b[1] != 0 && CounterForm(b[1]>>1) <= CounterBytes
	return validOptions && b[2]&^(itemTTL|itemRoute) == byte(SetKey)
}

// allows reports whether this combination of itemTTL and itemMoved is valid for the kind.
func (k ItemKind) allows(flags byte) bool {
	switch flags {
	case 0:
		return true
	case itemTTL:
		return k == SetKey || k == ExtendKey
	case itemMoved:
		return k == SetKey || k == DropKey
	}
	return false // an item cannot have both
}

// parseTimes decodes the fields that the flags in the kind byte announce: either the TTL, or the version and the deadline. It
// returns the rest of b, and whether the fields are valid.
func (i *Item) parseTimes(kind byte, b []byte) (rest []byte, ok bool) {
	var n int
	if kind&itemTTL != 0 {
		i.TTL, n = minimalUvarint(b)
		validTTL := i.TTL > 0 && i.TTL <= uint64(MaxTTL.Milliseconds())
		return b[max(n, 0):], n > 0 && validTTL // n is negative if the varint overflows
	}

	i.Version, n = minimalUvarint(b)
	if n <= 0 || i.Version >= 1<<63 { // later versions must not overflow
		return nil, false
	}
	b = b[n:]

	i.Deadline, n = minimalUvarint(b)
	// The flag is valid only for a key that moves between companies, or for a SetKey with an explicit deadline.
	moved := i.Version != 0
	setsDeadline := i.Deadline != 0 && i.Kind == SetKey
	return b[max(n, 0):], n > 0 && i.Deadline <= LastDeadline && (moved || setsDeadline)
}

// invalidReason returns the reason why the item is invalid regardless of the company's state, or "" if it is valid. Companies
// store these texts, so they must not change.
func (i *Item) invalidReason() string {
	switch i.Kind {
	case CheckBytes:
		if i.Size == 0 || i.Size > MaxData || len(i.Data) != int(min(i.Size, MaxPlain)) { // Data is the bytes, or their digest
			return "a check of no bytes, of more than a message holds, or with a digest of another length"
		}
	case TakeBlock, FreeBlock:
		// A TakeBlock names its reservation in Of. A FreeBlock must not have one.
		hasReservation := !i.Of.IsZero()
		needsReservation := i.Kind == TakeBlock
		if i.Size == 0 || hasReservation != needsReservation {
			return "an allocation of no bytes, or no reservation of it"
		}
	case SetBytes:
		if len(i.Data) == 0 {
			return "no bytes to write"
		}
	case AddWord:
		if i.Address%8 != 0 {
			return "an address to add to that is no multiple of 8"
		}
	}

	badKey := len(i.Key) == 0 || len(i.Key) > MaxKey || len(i.Last) > MaxKey
	switch {
	case i.Kind.fields()&hasKey != 0 && badKey:
		return "no key, or one that is too long"
	case len(i.Key)+len(i.Data) > MaxData: // replies and snapshots could not hold such a value
		return "more than 1 MiB of data, which is too large for one change"
	case i.Kind == CheckKeys && len(i.Data) != MaxPlain:
		return "a digest of another length"
	case i.Counter != 0 && len(i.Data) != 8:
		return "an increment that is not 8 bytes long"
	case i.Kind == DropKeys && (i.Value > DropQuietly || !i.withinOneTable()):
		return "an unknown option, or a range to delete that is not within the keys of one table"
	}
	return ""
}

// withinOneTable reports whether both ends of the item's range are in the same table, and the range starts no earlier than the
// table's user keys.
func (i *Item) withinOneTable() bool {
	// TableID is the length of a table's ID. The byte after it is TableKeys in a user's key.
	if len(i.Key) <= TableID || i.Key[TableID] < TableKeys {
		return false
	}
	return bytes.HasPrefix(i.Last, i.Key[:TableID])
}

// minimalUvarint is like binary.Uvarint, but returns n == 0 for a varint that is not minimally encoded.
func minimalUvarint(b []byte) (v uint64, n int) {
	v, n = binary.Uvarint(b)
	if n > 1 && v < 1<<(7*(n-1)) { // it would fit into fewer bytes
		return 0, 0
	}
	return v, n
}

// Doubt identifies an in-doubt transaction: a prepared one that would change the data that a read returned. The company that was
// read does not know its outcome. If its coordinator, Home, has already committed it, the data is out of date.
type Doubt struct {
	Txn  Txn
	Home CompanyID
}

const doubtSize = len(ClientID{}) + 8 + 4 // Txn.Client, Txn.Seq and Home

// AppendDoubt appends the encoding of d to b. In a reply, these encodings follow the data that was read.
func AppendDoubt(b []byte, d Doubt) []byte {
	b = append(b, d.Txn.Client[:]...)
	b = binary.LittleEndian.AppendUint64(b, d.Txn.Seq)
	return binary.LittleEndian.AppendUint32(b, uint32(d.Home))
}

// ParseDoubts decodes the list of in-doubt transactions that follows the data in a reply.
func ParseDoubts(b []byte) (all []Doubt, err error) {
	for ; len(b) >= doubtSize; b = b[doubtSize:] {
		var d Doubt
		n := copy(d.Txn.Client[:], b)
		d.Txn.Seq = binary.LittleEndian.Uint64(b[n:])
		d.Home = CompanyID(binary.LittleEndian.Uint32(b[n+8:]))
		all = append(all, d)
	}
	if len(b) > 0 {
		return nil, Errorf(Internal, "%d unexpected bytes after the data: expected a list of prepared transactions", len(b))
	}
	return all, nil
}

// ExistingVersion, as the Value of a CheckKey in a CHANGE, accepts every version of a key that exists.
const ExistingVersion = 1<<64 - 3
