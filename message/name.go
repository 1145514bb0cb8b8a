package message

import "strings"

// Name stands for an address of the heap. The directory keeps the names, and one address has at most one.
type Name struct {
	Name    string `json:"name"`
	Address Addr   `json:"address"`
	// Tag identifies the allocation that was given the name: an entry of the directory counts only while its company has this tag.
	// It is 0 in entries from format 5, and in the lists that the client and HTTP return.
	Tag uint64 `json:"tag,omitempty"`
}

// The steps of NAME, in its Value. Section 23 describes them.
const (
	NameSet    = 0 // give the name to an address
	NameRemove = 1 // remove the name at a user's request
	NamePurge  = 2 // remove the entry, because its tag has ended
	NameAdopt  = 3 // add the tag to an entry from format 5
)

// The steps of TAG, in its Value.
const (
	TagIssue  = 0 // return the tag of an allocation, and issue one if it has none
	TagDecide = 1 // confirm or reject an allocation that waits for its name
)

// TagState is what a company reports about the tag of a name.
type TagState byte

const (
	TagEnded     TagState = iota // the allocation was freed or rejected; this is final
	TagLive                      // the allocation exists
	TagUndecided                 // it waits for its name, or a prepared transaction may have freed it
)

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
	MaxNames   = 1024 // in a cluster: every node has a copy of the directory
	MaxNameLen = 64
)

// reserved are words that stand where an address can, or will.
var reserved = []string{"net", "company", "node", "accept", "_"}

// CheckName says why a word cannot be the name of an address, nil if it can. What reads as a number or as a file's path cannot.
func CheckName(name string) error {
	for _, r := range reserved {
		if strings.EqualFold(name, r) {
			return Errorf(InvalidArgument, "invalid name %s: it is a reserved word in the shell; choose another name", Quote(name))
		}
	}
	if !IsName(name) {
		return Errorf(InvalidArgument, "invalid name %s: use up to %d ASCII letters, digits, - and _, starting with a letter", Quote(name), MaxNameLen)
	}
	return nil
}

// IsName says whether a word has the form of a name: then it is no number and no path.
func IsName(word string) bool {
	ok := word != "" && len(word) <= MaxNameLen
	for i := 0; ok && i < len(word); i++ {
		c := word[i]
		ok = c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || i > 0 && (c >= '0' && c <= '9' || c == '-' || c == '_')
	}
	return ok
}

// Named is the address that a name stands for, as this copy of the directory has it.
func (d *Directory) Named(name string) (Addr, bool) {
	for _, n := range d.Names {
		if n.Name == name {
			return n.Address, true
		}
	}
	return 0, false
}

// NameOf is the name of an address, "" if it has none.
func (d *Directory) NameOf(a Addr) string {
	for _, n := range d.Names {
		if n.Address == a {
			return n.Name
		}
	}
	return ""
}

// Format is the version of the rules by which the directory and the companies apply their logs.
func (d *Directory) Format() int { return max(d.Settings.Version, d.Raised) }
