package image

import "dmalloc/message"

// Sink takes pieces. A piece that it has already costs little.
type Sink interface {
	Put(Name, Piece) error // the piece's own name
	// Have says whether a piece is there with all that it needs, which then stays.
	Have(Name) (bool, error)
}

// Put names a piece and keeps it.
func Put(sink Sink, p Piece) (Name, error) {
	n := p.Name()
	return n, sink.Put(n, p)
}

// Source gives pieces, in the order of the names. Each piece has the name that it was asked for by.
type Source interface {
	Get(names []Name) ([]Piece, error)
}

// Asker is a Source that can be asked for more before it has answered.
type Asker interface {
	Source
	// Ask returns at once. The answer has to be taken, once.
	Ask(names []Name) (answer func() ([]Piece, error))
}

// one is a single piece of a source.
func getOne(src Source, n Name) (Piece, error) {
	got, err := src.Get([]Name{n})
	if err != nil {
		return Piece{}, err
	}
	if len(got) != 1 {
		return Piece{}, message.Errorf(message.Internal, "requested 1 chunk, but received %d", len(got))
	}
	return got[0], nil
}

// Keep puts everything that a piece of src needs into dst, and the piece itself last. It skips
// pieces that dst has. An Asker has several questions at a time, and none when Keep returns.
func Keep(dst Sink, src Source, root Name) error {
	if is, err := dst.Have(root); is || err != nil {
		return err
	}
	p, err := getOne(src, root)
	if err != nil {
		return err
	}
	k := copier{dst, src}
	first, err := k.startFetch(p, 0)
	if err != nil {
		return err
	}
	defer first.wait()
	return k.copyChunk(root, p, first, 0)
}

const (
	maxDepth    = 64 // more pieces above each other than an image has
	maxPrefetch = 4  // questions of a height: each may be answered with 32 pages
)

// keeper is what Keep is about.
type copier struct {
	dst Sink
	src Source
}

// asked are up to 32 pieces that a piece names, without those that were there.
type fetch struct {
	names  []Name
	answer func() ([]Piece, error) // nil: it was taken, or nothing was asked
	got    []Piece
	err    error
}

// take waits for the answer.
func (a *fetch) wait() {
	if a.answer != nil {
		a.got, a.err = a.answer()
		a.answer = nil
	}
}

// ask begins to fetch the pieces that p names from one on.
func (k *copier) startFetch(p Piece, from int) (*fetch, error) {
	names, err := p.Names()
	if err != nil {
		return nil, err
	}
	a := &fetch{}
	for _, n := range names[min(from, len(names)):min(from+width, len(names))] {
		is, err := k.dst.Have(n)
		if err != nil {
			return nil, err
		}
		if !is {
			a.names = append(a.names, n)
		}
	}
	if len(a.names) == 0 {
		return a, nil
	}
	if src, is := k.src.(Asker); is {
		a.answer = src.Ask(a.names)
	} else {
		a.answer = func() ([]Piece, error) { return k.src.Get(a.names) }
	}
	return a, nil
}

// keep puts a piece behind all that it names, of which the first were asked for.
func (k *copier) copyChunk(name Name, p Piece, below *fetch, depth int) error {
	if depth > maxDepth {
		return corrupt("chunks are nested more than %d levels deep", maxDepth)
	}
	names, err := p.Names()
	if err != nil {
		return err
	}
	for from := 0; from < len(names); from += width {
		if from > 0 {
			if below, err = k.startFetch(p, from); err != nil {
				return err
			}
		}
		below.wait()
		if below.err != nil {
			return below.err
		}
		if err := k.copyChunks(below, depth+1); err != nil {
			return err
		}
	}
	return k.dst.Put(name, p)
}

// all keeps pieces in their order. Meanwhile it fetches the pieces that the next ones name.
func (k *copier) copyChunks(pieces *fetch, depth int) error {
	var next []*fetch
	defer func() {
		for _, a := range next {
			a.wait()
		}
	}()
	for i, p := range pieces.got {
		for j := i + len(next); j < len(pieces.got) && len(next) < maxPrefetch; j++ {
			a, err := k.startFetch(pieces.got[j], 0)
			if err != nil {
				return err
			}
			next = append(next, a)
		}
		if err := k.copyChunk(pieces.names[i], p, next[0], depth); err != nil {
			return err
		}
		next = next[1:]
	}
	return nil
}
