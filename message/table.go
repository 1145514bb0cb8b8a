package message

import (
	"encoding/json"
	"slices"
	"strings"
)

const (
	TableID       = 8       // bytes of a table's id, with which its keys begin
	TableKeys     = 1       // the byte behind it in the keys that people give; others are the table's own
	MaxTables     = 256     // in a cluster: every node has a copy of the directory
	MaxTableTypes = 16      // of the values of a table, one after another
	MaxTableText  = 2048    // bytes of the types of a table, all together
	MaxValue      = 1000000 // bytes of a value in a table, as it is stored
	MaxOptions    = 1024    // bytes of the options of a pager
)

// Table is a table of keys with values, as the directory has it. Package table says what Key and Types mean.
type Table struct {
	Name string `json:"name"`
	// ID is drawn at random when a table is made, 16 hexadecimal digits. All its keys begin with it, so what comes late for one
	// that was dropped does not get into another of the same name.
	ID    string            `json:"id"`
	Key   string            `json:"key"`   // kind of the keys: text, int, bytes, content, or several columns
	Types []json.RawMessage `json:"types"` // of the values, the oldest first. A value keeps the number of its own, which counts from 1
	// Companies is the number of companies, including the directory, when the table was created. It fixes the table's slots.
	Companies int `json:"companies"`
	// Span is the number of companies that the table may use, or 0 before its first move. Use Reach.
	Span int `json:"span,omitempty"`
	// Slots has the company of each slot, or is nil before the first move has ended. Use SlotOwner. It is never changed in place.
	Slots []byte `json:"slots,omitempty"`
	// Move is the move in progress, or nil. Moves counts those that have begun.
	Move  *SlotMove `json:"move,omitempty"`
	Moves uint64    `json:"moves,omitempty"`
	// Legacy marks a table that predates format 6 and has not moved. Its users may have clients that cannot follow a move.
	Legacy bool `json:"legacy,omitempty"`
	// Pager is there if and only if the values are documents. Then the table is a namespace.
	Pager *Pager `json:"pager,omitempty"`
}

// Former is a namespace that was removed. The next one of its name has the same companies.
type Former struct {
	Name      string `json:"name"`
	Companies int    `json:"companies"`
}

// Pager says what reading and writing documents mean in a namespace.
type Pager struct {
	Kind    string          `json:"kind"`              // one of PagerKinds
	Options json.RawMessage `json:"options,omitempty"` // a JSON object; its kind says what is in it
}

// PagerHost is a host that nodes may call for namespaces with the pager remote.
type PagerHost struct {
	Address string `json:"address"`         // HOST:PORT, as URLs have it
	Token   string `json:"token,omitempty"` // that it is shown
}

// PagerLive is the kind of pager whose documents a leader answers from memory: section 20.
const PagerLive = "live"

// Mirrors says whether the documents of a namespace are also on another side, which the leaders of their companies talk to.
func (p *Pager) Mirrors() bool { return p != nil && (p.Kind == "remote" || p.Kind == "sim") }

// TypeDocument is the type of a namespace's values.
const TypeDocument = "document"

// PagerKinds are the kinds of pagers. The first is what a namespace has if nobody says another.
func PagerKinds() []string {
	return []string{"cluster", "live", "remote", "readonly", "sim", PagerCustom}
}

// Namespaces are the tables whose values are documents, in alphabetical order.
func (d *Directory) Namespaces() (all []Table) {
	for _, t := range d.Tables {
		if t.Pager != nil {
			all = append(all, t)
		}
	}
	return all
}

// Table finds a table by its name, nil if there is none.
func (d *Directory) Table(name string) *Table {
	i, found := d.FindTable(name)
	if !found {
		return nil
	}
	return &d.Tables[i]
}

// FindTable is the place of a table in the list, or where it would belong.
func (d *Directory) FindTable(name string) (int, bool) {
	return slices.BinarySearchFunc(d.Tables, name, func(t Table, name string) int { return strings.Compare(t.Name, name) })
}
