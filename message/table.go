package message

import (
	"encoding/json"
	"slices"
	"strings"
)

const (
	TableID       = 8       // bytes of a table's ID, which is the prefix of all its keys
	TableKeys     = 1       // the byte after the ID in users' keys; other values mark internal keys
	MaxTables     = 256     // in a cluster: every node has a copy of the directory
	MaxTableTypes = 16      // successive versions of a table's value type
	MaxTableText  = 16384   // total bytes of a table's types
	MaxValue      = 1000000 // bytes of a value in its stored form
	MaxOptions    = 1024    // bytes of a pager's options
)

// PackTable, as the Companies of a TABLEADD, asks a packed cluster to create the table in only the companies that are in use. (A
// packed cluster fills its companies one after another: see Settings.Packed.)
const PackTable = 1

// PackTableByHosts is like PackTable, but also packs the companies whose owners only share their hosts.
const PackTableByHosts = -1

// Table is the directory's definition of a key-value table. Package tables defines the meaning of Key and Types.
type Table struct {
	Name string `json:"name"`
	// ID is 16 hexadecimal digits, chosen at random when the table is created. It is the prefix of all the table's keys, so a
	// delayed request for a dropped table cannot affect a new table with the same name.
	ID    string            `json:"id"`
	Key   string            `json:"key"`   // the key type: text, int, bytes, content, or several columns
	Types []json.RawMessage `json:"types"` // the value types, oldest first; each value records the number of its type, from 1
	// Companies is the number of companies, including the directory, that the table started with. It fixes the table's slots.
	Companies int `json:"companies"`
	// Span is the number of companies, including the directory, that the table may use, or 0 before its first move. Read it
	// through Reach.
	Span int `json:"span,omitempty"`
	// Slots has the company of each slot, or is nil before the first move has ended. Read it through SlotOwner. It is never
	// changed in place.
	Slots []byte `json:"slots,omitempty"`
	// Move is the move in progress, or nil. Moves counts those that have begun.
	Move  *SlotMove `json:"move,omitempty"`
	Moves uint64    `json:"moves,omitempty"`
	// Legacy marks a table that predates format 6 and has not moved. It has no effect, but is part of the replicated state.
	Legacy bool `json:"legacy,omitempty"`
	// Pager is set if and only if the values are documents, in which case the table is a namespace.
	Pager *Pager `json:"pager,omitempty"`
}

// Former records a removed namespace, so that the next namespace with its name uses the same companies.
type Former struct {
	Name      string `json:"name"`
	Companies int    `json:"companies"`
}

// Pager is the storage mode of a namespace: it determines how documents are read and written.
type Pager struct {
	Kind    string          `json:"kind"`              // one of PagerKinds
	Options json.RawMessage `json:"options,omitempty"` // a JSON object whose fields depend on Kind
}

// PagerHost is a host that nodes may call for namespaces with the pager remote.
type PagerHost struct {
	Address string `json:"address"`         // HOST:PORT, as in a URL
	Token   string `json:"token,omitempty"` // the token that nodes present to the host
}

// PagerLive is the kind of pager whose documents the leader serves from memory: section 20.
const PagerLive = "live"

// Mirrors reports whether the namespace mirrors a remote service, which the leaders of its companies contact. p may be nil.
func (p *Pager) Mirrors() bool { return p != nil && (p.Kind == "remote" || p.Kind == "sim") }

// TypeDocument is the type of a namespace's values.
const TypeDocument = "document"

// PagerKinds returns the kinds of pagers. The first is the default.
func PagerKinds() []string {
	return []string{"cluster", "live", "remote", "readonly", "sim", PagerCustom}
}

// Namespaces returns the tables whose values are documents, in alphabetical order.
func (d *Directory) Namespaces() (all []Table) {
	for _, t := range d.Tables {
		if t.Pager != nil {
			all = append(all, t)
		}
	}
	return all
}

// Table returns the table with the given name, or nil if there is none.
func (d *Directory) Table(name string) *Table {
	i, found := d.FindTable(name)
	if !found {
		return nil
	}
	return &d.Tables[i]
}

// FindTable returns the index of the named table in d.Tables, or the index at which to insert it, and whether it exists.
func (d *Directory) FindTable(name string) (int, bool) {
	return slices.BinarySearchFunc(d.Tables, name, func(t Table, name string) int {
		return strings.Compare(t.Name, name)
	})
}

// TableDrop is the data of a TABLEDROP.
type TableDrop struct {
	Table
	// Generations is [Directory.Generations] from before the client deleted the keys. The directory refuses
	// the drop with Stale if that has changed, because the keys may be back.
	Generations *uint64 `json:"generations,omitempty"`
}
