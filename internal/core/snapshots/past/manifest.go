package past

import (
	"encoding/json"
	"iter"
	"slices"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// withRegisters is the version of an encoded manifest that has registers; one without has message.SnapshotVersion. The registers
// are encoded as one more company: its last company is message.RegisterPart, and its last name is the root of the registers. The
// separate version makes a program that does not know registers refuse the manifest, instead of reporting corruption or dropping
// them.
const withRegisters = 2

// Parse decodes a snapshot's manifest into its record and the names of its companies' images.
func Parse(p image.Piece) (r message.SnapshotRecord, names []image.Name, err error) {
	l, err := image.ParseList(p)
	if err != nil {
		return r, nil, err
	}
	corrupt := func() error {
		return message.Errorf(message.Corrupt, "the snapshot manifest is corrupt: %s", message.Quote(string(l.Text)))
	}
	if err := json.Unmarshal(l.Text, &r); err != nil || len(r.Companies) != len(l.Names) {
		return r, nil, corrupt()
	}

	last := len(l.Names) - 1
	switch {
	case r.Version != message.SnapshotVersion && r.Version != withRegisters:
		return r, nil, message.Errorf(message.Unsupported, "the snapshot has format version %d, but this dmalloc reads versions up to %d; use a newer version of dmalloc", r.Version, withRegisters)
	case r.Version == message.SnapshotVersion && r.Registers == nil:
		return r, l.Names, nil
	case r.Version == withRegisters && r.Registers != nil && last >= 0: // remove the entry that stands for the registers
		endsWithRegisters := r.Companies[last] == message.RegisterPart && r.Registers.Image == l.Names[last].String()
		if !endsWithRegisters {
			return r, nil, corrupt()
		}
		r.Companies = r.Companies[:last]
		return r, l.Names[:last], nil
	}
	return r, nil, corrupt()
}

// Piece encodes a manifest. It is the inverse of Parse.
func Piece(r message.SnapshotRecord, images []image.Name) image.Piece {
	if r.Registers != nil {
		r.Version = withRegisters
		r.Companies, images = Parts(r, images)
	}
	return image.ListPiece{Text: message.JSON(r), Names: images}.Piece()
}

// Parts returns the units in which nodes store a snapshot, and their roots: its companies, followed by message.RegisterPart
// if it has registers.
func Parts(r message.SnapshotRecord, images []image.Name) ([]message.CompanyID, []image.Name) {
	if r.Registers == nil {
		return r.Companies, images
	}
	return append(slices.Clip(r.Companies), message.RegisterPart), append(slices.Clip(images), registerRoot(r))
}

// Parts is like Images, but also lists the registers, as message.RegisterPart.
func (h *Heap) Parts() iter.Seq2[message.CompanyID, image.Name] {
	return func(yield func(message.CompanyID, image.Name) bool) {
		ids, roots := Parts(h.Record, h.images)
		for i, id := range ids {
			if !yield(id, roots[i]) {
				return
			}
		}
	}
}

// PartName names a part of a snapshot in a message.
func PartName(id message.CompanyID) string {
	if id == message.RegisterPart {
		return "the register data"
	}
	return "company " + id.String()
}
