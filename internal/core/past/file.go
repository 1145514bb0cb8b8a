package past

import (
	"errors"
	"io"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	"dmalloc/message"
)

// File is what a snapshot's file has.
type File struct {
	ID     image.Name
	Record message.SnapshotRecord
	Base   *image.Name // the snapshot whose pieces the file lacks; nil: none
	Images []image.Name
	// Parts are the images of companies that are in the file. Those that Base has too are not.
	Parts  map[image.Name]company.Image
	Pieces int
	Bytes  uint64
}

// ReadFile reads a file to its end and hands each piece to take, whose body is good until that returns. Pieces come behind those
// that they name. begun, if it is not nil, hears first whether the file lacks what another snapshot has.
func ReadFile(r io.Reader, begun func(base *image.Name) error, take func(image.Name, image.Piece) error) (f File, err error) {
	in, err := image.NewFileReader(r)
	if err != nil {
		return f, err
	}
	f.Base, f.Parts = in.Base(), map[image.Name]company.Image{}
	if begun != nil {
		if err := begun(f.Base); err != nil {
			return f, err
		}
	}
	var last image.Piece // kept only if it may be the snapshot's own
	for {
		n, p, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return f, err
		}
		last = image.Piece{}
		if p.Kind == image.List {
			if im, err := company.ParseImage(p); err == nil && im.Company != 0 { // a snapshot's own piece names none
				f.Parts[n] = im
			} else {
				last = image.Piece{Kind: p.Kind, Body: append([]byte(nil), p.Body...)}
			}
		}
		if err := take(n, p); err != nil {
			return f, err
		}
	}
	if last.Kind == 0 {
		return f, message.Errorf(message.Corrupt, "the file contains chunks, but does not end with a snapshot manifest")
	}
	f.ID, f.Pieces, f.Bytes = in.Root(), in.Pieces(), in.Bytes()
	if f.Record, f.Images, err = Parse(last); err != nil {
		return f, err
	}
	for i, n := range f.Images {
		im, is := f.Parts[n]
		if !is && f.Base == nil || is && im.Company != f.Record.Companies[i] {
			return f, message.Errorf(message.Corrupt, "company %s of the snapshot is missing from the file", f.Record.Companies[i])
		}
	}
	return f, nil
}

// Sum adds up what is allocated in the companies that are in the file.
func (f File) Sum() (allocations, size uint64, companies int) {
	for _, n := range f.Images {
		if im, is := f.Parts[n]; is {
			allocations, size, companies = allocations+im.Allocations, size+im.Size, companies+1
		}
	}
	return allocations, size, companies
}
