package image

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"dmalloc/message"
)

// A file holds a root chunk, usually a snapshot, with all chunks that it depends on. An incremental file omits the chunks of an
// earlier snapshot, its base. The format is:
//
//	"dmalloc snapshot\n", version 1 (a byte)
//	frames: a 4-byte length, that many bytes, and a 4-byte CRC-32C that also covers the header and earlier frames
//	    their content: the byte 0 for a full file, or the byte 1 and the name of the base for an incremental one;
//	    then each chunk once, as AppendPiece encodes it and after the chunks that it refers to, so the root is last
//	a frame of length 0, whose checksum covers the whole file
//
// Numbers are little-endian. All frames but the last two hold frameBytes, so equal snapshots produce equal files.
const (
	fileMagic   = "dmalloc snapshot\n"
	fileVersion = 1
	frameBytes  = 64 << 10
)

// Names is a set of names.
type Names map[Name]struct{}

// FileWriter writes chunks to a file. It is a Sink, which Copy can fill. It uses 32 bytes of memory per chunk.
type FileWriter struct {
	w     io.Writer
	frame []byte // the current frame, after 4 bytes for its length
	sum   uint32 // the checksum of everything that has been written
	seen  Names  // the chunks in the file
	since Names  // the chunks of the base; nil for a full file
	bytes uint64 // written so far
	err   error  // the first error
}

// NewFileWriter starts a file. If since is not nil, it must be the names of all chunks of base. The file then omits them, and is
// an incremental backup that can be used only with base.
func NewFileWriter(w io.Writer, base Name, since Names) *FileWriter {
	f := &FileWriter{
		w:     w,
		frame: make([]byte, 4, 4+frameBytes+4), // the length, the content and the checksum
		seen:  Names{},
		since: since,
	}
	head := append([]byte(fileMagic), fileVersion)
	f.sum = crc32.Update(0, castagnoli, head)
	f.write(head)

	if since == nil {
		f.add([]byte{0}) // marks a full file
	} else {
		f.add(append([]byte{1}, base[:]...)) // marks an incremental file
	}
	return f
}

// write passes b to the underlying writer, unless an earlier write has failed.
func (f *FileWriter) write(b []byte) {
	if f.err == nil {
		var n int
		n, f.err = f.w.Write(b)
		f.bytes += uint64(n)
	}
}

// add appends b to the current frame, and flushes full frames.
func (f *FileWriter) add(b []byte) {
	for len(b) > 0 {
		n := min(len(b), 4+frameBytes-len(f.frame))
		f.frame = append(f.frame, b[:n]...)
		b = b[n:]
		if len(f.frame) == 4+frameBytes {
			f.flush()
		}
	}
}

// flush writes the current frame with its length and checksum, and starts an empty one.
func (f *FileWriter) flush() {
	binary.LittleEndian.PutUint32(f.frame, uint32(len(f.frame)-4))
	f.sum = crc32.Update(f.sum, castagnoli, f.frame)
	f.write(binary.LittleEndian.AppendUint32(f.frame, f.sum))
	f.frame = f.frame[:4]
}

// Have reports whether a chunk is in the file or in its base.
func (f *FileWriter) Have(n Name) (bool, error) {
	_, have := f.seen[n]
	if !have {
		_, have = f.since[n]
	}
	return have, f.err
}

// Put adds a chunk.
func (f *FileWriter) Put(n Name, p Piece) error {
	if have, err := f.Have(n); have || err != nil {
		return err
	}
	if len(p.Body) > MaxBody {
		return message.Errorf(message.InvalidArgument, "a chunk is %d bytes, but the limit is %d", len(p.Body), MaxBody)
	}

	f.seen[n] = struct{}{}

	// Encode the chunk as AppendPiece does, but without copying its body into a buffer first.
	var buf [1 + binary.MaxVarintLen64]byte
	head := append(buf[:0], byte(p.Kind))
	head = binary.AppendUvarint(head, uint64(len(p.Body)))
	f.add(head)
	f.add(p.Body)
	return f.err
}

// Pieces returns the number of chunks in the file.
func (f *FileWriter) Pieces() int { return len(f.seen) }

// Bytes returns the number of bytes written so far.
func (f *FileWriter) Bytes() uint64 { return f.bytes }

// End writes the final frames, without which readers reject the file.
func (f *FileWriter) End() error {
	if len(f.frame) > 4 { // the current frame has content
		f.flush()
	}
	f.flush() // the empty frame that marks the end
	return f.err
}

// AllNames returns the names of root and of all chunks that it depends on. It does not fetch pages.
func AllNames(src Source, root Name) (Names, error) {
	all := Names{}
	p, err := getOne(src, root)
	if err == nil {
		err = all.add(src, root, p, 0)
	}
	return all, err
}

// add inserts n, whose chunk is p, and everything that p depends on.
func (all Names) add(src Source, n Name, p Piece, depth int) error {
	if depth > maxDepth {
		return corrupt("chunks are nested more than %d levels deep", maxDepth)
	}
	all[n] = struct{}{}
	names, err := p.Names()
	if err != nil {
		return err
	}
	if p.Kind == Tree && p.Body[0] == 0 { // the first byte is the height; at 0 the children are pages, which have no references
		for _, n := range names {
			all[n] = struct{}{}
		}
		return nil
	}

	// Fetch the children that are not in the set yet, in batches.
	for begin := 0; begin < len(names); begin += width {
		var next []Name
		for _, n := range names[begin:min(begin+width, len(names))] {
			if _, ok := all[n]; !ok {
				next = append(next, n)
			}
		}
		if len(next) == 0 {
			continue
		}

		got, err := src.Get(next)
		if err != nil {
			return err
		}
		for i, child := range got {
			if err := all.add(src, next[i], child, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
