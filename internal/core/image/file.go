package image

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"dmalloc/message"
)

// A file has a snapshot, or any other piece, with all that it needs:
//
//	"dmalloc snapshot\n", version 1 (a byte)
//	frames: a length of 4 bytes, as many bytes, and 4 bytes CRC-32C over everything up to there
//	    what is in them: 0, or 1 and the name of the piece whose pieces are left out;
//	    then all pieces as AppendPiece has them, each once and behind those that it names, so the root is the last
//	a frame of length 0, whose sum covers the whole
//
// Numbers are little endian. All frames but the last two have frameBytes, so equal snapshots make equal files.
const (
	fileMagic   = "dmalloc snapshot\n"
	fileVersion = 1
	frameBytes  = 64 << 10
)

// Names is a set of names.
type Names map[Name]struct{}

// FileWriter writes pieces into a file. It is a Sink: Keep fills it. It needs 32 bytes for each piece.
type FileWriter struct {
	w     io.Writer
	frame []byte // the frame so far, behind 4 bytes for its length
	sum   uint32
	seen  Names
	since Names
	bytes uint64
	err   error // the first one stays
}

// NewFileWriter begins a file. If since is not nil, the file lacks what has these names, which are all that base needs: the file
// is of use only to those who have base.
func NewFileWriter(w io.Writer, base Name, since Names) *FileWriter {
	f := &FileWriter{w: w, frame: make([]byte, 4, 4+frameBytes+4), seen: Names{}, since: since}
	head := append([]byte(fileMagic), fileVersion)
	f.sum = crc32.Update(0, castagnoli, head)
	f.write(head)
	if since == nil {
		f.add([]byte{0})
	} else {
		f.add(append([]byte{1}, base[:]...))
	}
	return f
}

func (f *FileWriter) write(b []byte) {
	if f.err == nil {
		var n int
		n, f.err = f.w.Write(b)
		f.bytes += uint64(n)
	}
}

// add puts bytes into frames.
func (f *FileWriter) add(b []byte) {
	for len(b) > 0 {
		n := min(len(b), 4+frameBytes-len(f.frame))
		f.frame, b = append(f.frame, b[:n]...), b[n:]
		if len(f.frame) == 4+frameBytes {
			f.flush()
		}
	}
}

func (f *FileWriter) flush() {
	binary.LittleEndian.PutUint32(f.frame, uint32(len(f.frame)-4))
	f.sum = crc32.Update(f.sum, castagnoli, f.frame)
	f.write(binary.LittleEndian.AppendUint32(f.frame, f.sum))
	f.frame = f.frame[:4]
}

// Have says whether a piece is in the file, or left out on purpose.
func (f *FileWriter) Have(n Name) (bool, error) {
	_, is := f.seen[n]
	if !is {
		_, is = f.since[n]
	}
	return is, f.err
}

// Put adds a piece.
func (f *FileWriter) Put(n Name, p Piece) error {
	if is, err := f.Have(n); is || err != nil {
		return err
	}
	if len(p.Body) > MaxBody {
		return message.Errorf(message.InvalidArgument, "a chunk is %d bytes, but the limit is %d", len(p.Body), MaxBody)
	}
	f.seen[n] = struct{}{}
	var head [1 + binary.MaxVarintLen64]byte
	f.add(binary.AppendUvarint(append(head[:0], byte(p.Kind)), uint64(len(p.Body))))
	f.add(p.Body)
	return f.err
}

// Pieces is how many are in the file.
func (f *FileWriter) Pieces() int { return len(f.seen) }

// Bytes is how long the file is so far.
func (f *FileWriter) Bytes() uint64 { return f.bytes }

// End writes the end, without which readers refuse the file.
func (f *FileWriter) End() error {
	if len(f.frame) > 4 {
		f.flush()
	}
	f.flush()
	return f.err
}

// AllNames finds the names of all pieces that a piece needs, and its own. It reads only pieces that name others, and stretches
// of streams.
func AllNames(src Source, root Name) (Names, error) {
	all := Names{}
	p, err := getOne(src, root)
	if err == nil {
		err = all.add(src, root, p, 0)
	}
	return all, err
}

func (all Names) add(src Source, n Name, p Piece, depth int) error {
	if depth > maxDepth {
		return corrupt("chunks are nested more than %d levels deep", maxDepth)
	}
	all[n] = struct{}{}
	names, err := p.Names()
	if err != nil {
		return err
	}
	if p.Kind == Tree && p.Body[0] == 0 { // pages, which name nothing
		for _, n := range names {
			all[n] = struct{}{}
		}
		return nil
	}
	for begin := 0; begin < len(names); begin += width {
		var next []Name
		for _, n := range names[begin:min(begin+width, len(names))] {
			if _, is := all[n]; !is {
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
		for i, below := range got {
			if err := all.add(src, next[i], below, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
