package message

import (
	"encoding/binary"
	"strings"
)

// This file has the types and constants of the protocol for names. Section 23, in doc_names.go, specifies it.
//
// A name must be unique in the cluster, and must vanish when its allocation is freed. So it is stored in two places:
//
//   - The allocation's company stores the name with a tag, a number that it never reuses. The company decides whether the name
//     is valid. The operation TAG changes its tags, and TAGS queries them.
//   - The directory has the index of all names, with an entry (a Name) for each. The operation NAME changes the index.
//
// A tag is pending until the directory has accepted its entry, then live, and it ends when the name is removed or the allocation
// is freed. An entry counts only while its tag is live, and is purged some time after that. For example:
//
//	name an allocation   TagIssue (pending) ─▶ NameClaim ─▶ TagDecide (live)
//	remove the name      NameSelect ─▶ TagEnd (ended) ─▶ NamePurge
//	after a free         the tag has ended ─▶ NameSync ─▶ TagForget
//
// Format 5 had no tags. To adopt an entry from that format is to give it one.

// Name binds a name to a heap address. A name has one address, and an address has at most one name.
type Name struct {
	Name    string `json:"name"`
	Address Addr   `json:"address"`
	// Tag identifies one use of the name: an entry of the directory counts only while its company has this tag.
	// It is 0 in entries from format 5, and in the lists that the client and HTTP return.
	Tag uint64 `json:"tag,omitempty"`
}

// The steps of NAME, in its Value. Section 23 describes them. Clients send the first two, and leaders the others.
const (
	NameSet    = 0 // give the name to an address
	NameRemove = 1 // remove the name at a user's request
	NamePurge  = 2 // remove the entry, because its tag has ended
	NameAdopt  = 3 // add the tag to an entry from format 5
	NameClaim  = 4 // add the entry of a pending tag, unless the name is taken
	NameSelect = 5 // record which entry a NameRemove applies to
	NameSync   = 6 // remove the entries of a NameReport
	NameLoad   = 7 // add the entries of a NameReport, after a restore or a recovery
)

// KnowsIndex is a flag in the Size of a NameSet, KEEP or RESTORE. It says that the sender knows that Directory.Names may list
// only some of the names. KnowsSlots is a similar flag, about the slots of tables. The two are equal,
// because a KEEP or RESTORE declares both with one Size.
const KnowsIndex = KnowsSlots

// NameReport is what a company's leader tells the directory about its names: the data of NameSync and NameLoad.
type NameReport struct {
	Company CompanyID `json:"company"`
	Names   []Name    `json:"names,omitempty"`
	// Fence is set in NameSync, and Complete in the last NameLoad.
	Fence    TagFence `json:"fence,omitzero"`
	Complete bool     `json:"complete,omitempty"`
}

// TagFence says which tags of a company may still claim a name: those that are pending, and those after Last, the last tag that
// the company had issued. The directory refuses other claims, so a delayed NameClaim cannot bring back an entry that was purged.
// It is unrelated to [Directory.Fence].
type TagFence struct {
	Index   uint64   `json:"index"`             // of the company's last log entry
	Last    uint64   `json:"last"`              // the last tag that the company had issued by then
	Pending []uint64 `json:"pending,omitempty"` // the tags that were pending then
}

// The steps of TAG, in its Value.
const (
	TagIssue  = 0 // give the name in Data to an allocation, as a pending tag
	TagDecide = 1 // confirm or reject a pending tag
	TagAdopt  = 2 // like TagIssue, for a name that the directory has from format 5
	TagEnd    = 3 // remove a name from its allocation
	TagForget = 4 // the directory has purged the ended tags in Data
)

// The queries of TAGS, in its Value.
const (
	TagsState = 0 // the TagState of each entry in Data
	TagsNames = 1 // the names of the addresses in Data
)

// TagState is what a company reports about the tag of a name.
type TagState byte

const (
	TagEnded     TagState = iota // the name was removed or rejected, or the allocation was freed; this is final
	TagLive                      // the allocation has the name
	TagUndecided                 // the tag is pending, or a prepared transaction may have freed the allocation
	TagAdopting                  // the tag is pending, for a name from format 5
)

// AppendName appends the binary form of an entry: its address, its tag and the length of its name as varints, and the name.
func AppendName(b []byte, n Name) []byte {
	b = binary.AppendUvarint(b, uint64(n.Address))
	b = binary.AppendUvarint(b, n.Tag)
	b = binary.AppendUvarint(b, uint64(len(n.Name)))
	return append(b, n.Name...)
}

// EncodeNames returns the binary form of a list of entries.
func EncodeNames(all []Name) (b []byte) {
	for _, n := range all {
		b = AppendName(b, n)
	}
	return b
}

// ParseNames is the inverse of EncodeNames.
func ParseNames(b []byte) (all []Name, err error) {
	for len(b) > 0 {
		var fields [3]uint64 // the address, the tag and the length of the name
		for i := range fields {
			v, n := binary.Uvarint(b)
			if n <= 0 {
				return nil, Errorf(InvalidArgument, "invalid list of names: entry %d is truncated", len(all))
			}
			fields[i] = v
			b = b[n:]
		}

		length := fields[2]
		if length > min(MaxNameLen, uint64(len(b))) {
			return nil, Errorf(InvalidArgument, "invalid list of names: entry %d is truncated or too long", len(all))
		}
		all = append(all, Name{Name: string(b[:length]), Address: Addr(fields[0]), Tag: fields[1]})
		b = b[length:]
	}
	return all, nil
}

// FreedBy lists the allocations that the encoded items of a transaction free. Invalid items free nothing.
func FreedBy(items []byte) (freed []Addr) {
	all, err := ParseItems(items)
	if err != nil {
		return nil
	}
	for i := range all {
		if all[i].Kind == FreeBlock {
			freed = append(freed, all[i].Address)
		}
	}
	return freed
}

const (
	MaxNames = 1 << 20 // the maximum number of names in a cluster
	// MaxListedNames is the maximum length of Directory.Names, which every node and client copies. In format 5, it limits all
	// names.
	MaxListedNames = 1024
	// MaxNameBatch is the maximum number of name entries in one message.
	MaxNameBatch = 4096
	MaxNameLen   = 64
)

// reservedNames are keywords that the shell accepts, or will accept, in place of an address.
var reservedNames = []string{"net", "company", "node", "accept", "_"}

// CheckName returns an error if name is not a valid name for an address. A name must not look like a number or a file path.
func CheckName(name string) error {
	for _, r := range reservedNames {
		if strings.EqualFold(name, r) {
			return Errorf(InvalidArgument, "invalid name %s: it is a reserved word in the shell; choose another name", Quote(name))
		}
	}
	if !IsName(name) {
		return Errorf(InvalidArgument, "invalid name %s: use up to %d ASCII letters, digits, - and _, starting with a letter", Quote(name), MaxNameLen)
	}
	return nil
}

// IsName reports whether word has the syntax of a name, which excludes numbers and paths.
func IsName(word string) bool {
	ok := word != "" && len(word) <= MaxNameLen
	for i := 0; ok && i < len(word); i++ {
		c := word[i]
		allowedAfterFirst := isDigit(c) || c == '-' || c == '_'
		ok = isLetter(c) || (i > 0 && allowedAfterFirst)
	}
	return ok
}

func isLetter(c byte) bool { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') }

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// Named returns the address of a name in this copy of the directory. It can miss names if MoreNames is set.
func (d *Directory) Named(name string) (Addr, bool) {
	for _, n := range d.Names {
		if n.Name == name {
			return n.Address, true
		}
	}
	return 0, false
}

// NameOf returns the name of an address, or "" if it has none. It can miss names if MoreNames is set.
func (d *Directory) NameOf(a Addr) string {
	for _, n := range d.Names {
		if n.Address == a {
			return n.Name
		}
	}
	return ""
}

// Generations returns the sum of the companies' generations. It grows with every restore and recovery.
func (d *Directory) Generations() (sum uint64) {
	for i := range d.Companies {
		sum += d.Companies[i].Generation
	}
	return sum
}

// Fence returns a number that identifies the last restore that d knows of. It is not 0, and grows with every restore. A client puts
// it into a request that it has planned with d (Message.SetFence), and the node refuses the request after a later restore.
func (d *Directory) Fence() uint64 {
	if len(d.Companies) < 2 {
		return 1
	}
	// Restored is the generation that a company's last restore began, or 0.
	return d.Companies[1].Restored + 1 // a restore includes every company, so the first one speaks for all
}

// Reindexing reports whether the directory is still loading the names of a restored or recovered company.
func (d *Directory) Reindexing() bool {
	for i := range d.Companies {
		if d.Companies[i].Unindexed {
			return true
		}
	}
	return false
}

// Format returns the cluster format: the version of the rules by which the directory and the companies apply their logs.
func (d *Directory) Format() int { return max(d.Settings.Version, d.Raised) }
