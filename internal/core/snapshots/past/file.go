package past

import (
	"errors"
	"io"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// File describes the content of a snapshot file.
type File struct {
	ID     image.Name
	Record message.SnapshotRecord
	Base   *image.Name  // the base of an incremental file, or nil
	Images []image.Name // the root chunk of each of Record.Companies
	// Parts holds the decoded root chunks of the companies in the file, by their names in Images. It omits those that are also in
	// Base, and has nothing for the registers.
	Parts  map[image.Name]company.SnapshotRoot
	Pieces int    // the number of chunks in the file
	Bytes  uint64 // the size of the file
}

// ReadFile reads a whole file and passes each chunk to take, children before parents. The body is valid only during the call. If
// begun is not nil, ReadFile first calls it with the file's base, which is nil for a full file.
func ReadFile(
	r io.Reader,
	begun func(base *image.Name) error,
	take func(image.Name, image.Piece) error,
) (f File, err error) {
	in, err := image.NewFileReader(r)
	if err != nil {
		return f, err
	}
	f.Base = in.Base()
	f.Parts = map[image.Name]company.SnapshotRoot{}
	if begun != nil {
		if err := begun(f.Base); err != nil {
			return f, err
		}
	}

	var last image.Piece // the latest chunk if it may be the manifest, which ends the file; otherwise zero
	for {
		n, p, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return f, err
		}

		// A List is either a company's root, or possibly the manifest. The manifest does not parse as a company's root, or parses
		// as one without a company, so an error here is not a failure. The last chunk is parsed as the manifest below.
		last = image.Piece{}
		if p.Kind == image.List {
			root, err := company.ParseSnapshotRoot(p)
			if err == nil && root.Company != 0 {
				f.Parts[n] = root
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
	f.ID = in.Root()
	f.Pieces = in.Pieces()
	f.Bytes = in.Bytes()
	if f.Record, f.Images, err = Parse(last); err != nil {
		return f, err
	}

	for i, n := range f.Images {
		// An incremental file may leave a company to its base.
		root, inFile := f.Parts[n]
		missing := !inFile && f.Base == nil
		mismatched := inFile && root.Company != f.Record.Companies[i]
		if missing || mismatched {
			return f, message.Errorf(message.Corrupt, "company %s of the snapshot is missing from the file", f.Record.Companies[i])
		}
	}
	return f, nil
}

// Sum totals the allocations of the companies in the file.
func (f File) Sum() (allocations, size uint64, companies int) {
	for _, n := range f.Images {
		if im, ok := f.Parts[n]; ok {
			allocations += im.Allocations
			size += im.Size
			companies++
		}
	}
	return allocations, size, companies
}
