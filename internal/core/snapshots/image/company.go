package image

import (
	"encoding/binary"
	"encoding/json"
	"io"

	"dmalloc/internal/core/company/frame"
	"dmalloc/message"
)

const companyVersion = 1

// Company is the root chunk of a company's image. It names the company's state and, if any byte is not zero, its memory.
type Company struct {
	Company     message.CompanyID `json:"company"`
	Allocations uint64            `json:"allocations"` // number of allocations whose home is this company
	Size        uint64            `json:"size"`        // their total requested size
	Pages       uint64            `json:"pages"`       // number of pages in Memory
	// Keys is the number of keys. If it is not 0, State is a list of three parts: the state before the keys, the tree of keys
	// (package keytree), and the state after the keys. State can be read as one stream either way.
	Keys   uint64 `json:"keys,omitempty"`
	State  Name   `json:"-"` // the root of the stream with everything but the memory
	Memory *Name  `json:"-"` // the root of the tree of pages; nil if all bytes are zero
}

// companyRecord is the text of a company's root chunk.
type companyRecord struct {
	Version int `json:"version"`
	*Company
}

// Piece encodes the root chunk.
func (c Company) Piece() Piece {
	record := companyRecord{companyVersion, &c}
	l := ListPiece{Text: message.JSON(record), Names: []Name{c.State}}
	if c.Memory != nil {
		l.Names = append(l.Names, *c.Memory)
	}
	return l.Piece()
}

// ParseCompany decodes the root chunk of a company.
func ParseCompany(p Piece) (c Company, err error) {
	l, err := ParseList(p)
	if err != nil {
		return c, err
	}

	record := companyRecord{Company: &c}
	err = json.Unmarshal(l.Text, &record)
	if err != nil || len(l.Names) == 0 || len(l.Names) > 2 {
		return c, corrupt("a snapshot chunk is not a valid company record: %s", message.Quote(string(l.Text)))
	}
	if record.Version != companyVersion {
		return c, message.Errorf(message.Unsupported, "the snapshot stores company %s in format version %d, but this version of dmalloc reads only version %d", c.Company, record.Version, companyVersion)
	}

	c.State = l.Names[0]
	if len(l.Names) == 2 {
		c.Memory = &l.Names[1]
	}
	return c, nil
}

// The indexes of the parts of a state that has a tree of keys (see Company.Keys).
const (
	beforeKeysPart = 0
	keyTreePart    = 1
)

// KeyTree returns the root of the tree of keys. Keys must not be 0.
func (c Company) KeyTree(src Source) (Name, error) { return c.statePart(src, keyTreePart) }

// BeforeKeys returns a company whose state ends where the tree of keys begins, if it has one.
func (c Company) BeforeKeys(src Source) (_ Company, err error) {
	if c.Keys != 0 {
		c.State, err = c.statePart(src, beforeKeysPart)
	}
	return c, err
}

// statePart returns part i of a state that is a list of three parts (see Company.Keys).
func (c Company) statePart(src Source, i int) (Name, error) {
	p, err := getOne(src, c.State)
	if err != nil {
		return Name{}, err
	}
	l, err := ParseList(p)
	if err != nil || len(l.Names) != 3 {
		return Name{}, corrupt("the state of company %s in the snapshot has no tree of keys", c.Company)
	}
	return l.Names[i], nil
}

// WriteTo writes the company as a Raft snapshot, which company.Load reads. If memory is false, it fetches no page, and the
// memory of the loaded company is all zeros.
func (c Company) WriteTo(out io.Writer, src Source, memory bool) error {
	w := frame.NewWriter(out) // adds the frames and checksums of a Raft snapshot
	write := func(p []byte) error {
		_, err := w.Write(p)
		return err
	}
	if err := Read(src, c.State, write); err != nil { // the state comes first, exactly as its stream has it
		return err
	}

	// Each page is preceded by the number of skipped pages plus one, and by its length. The one leaves 0 free to end the sequence.
	if memory && c.Memory != nil {
		var next uint64 // the number of the page after the last one written
		var buf []byte
		for p, err := range Pages(src, *c.Memory) {
			if err != nil {
				return err
			}
			buf = binary.AppendUvarint(buf[:0], p.Number-next+1)
			buf = binary.AppendUvarint(buf, uint64(len(p.Bytes)))
			buf = append(buf, p.Bytes...)
			next = p.Number + 1
			if err := write(buf); err != nil {
				return err
			}
		}
	}

	if err := write([]byte{0}); err != nil {
		return err
	}
	_, err := w.End()
	return err
}
