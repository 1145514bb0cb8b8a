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
func one(src Source, n Name) (Piece, error) {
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
	p, err := one(src, root)
	if err != nil {
		return err
	}
	k := keeper{dst, src}
	first, err := k.ask(p, 0)
	if err != nil {
		return err
	}
	defer first.take()
	return k.keep(root, p, first, 0)
}

const (
	deepest = 64 // more pieces above each other than an image has
	ahead   = 4  // questions of a height: each may be answered with 32 pages
)

// keeper is what Keep is about.
type keeper struct {
	dst Sink
	src Source
}

// asked are up to 32 pieces that a piece names, without those that were there.
type asked struct {
	names  []Name
	answer func() ([]Piece, error) // nil: it was taken, or nothing was asked
	got    []Piece
	err    error
}

// take waits for the answer.
func (a *asked) take() {
	if a.answer != nil {
		a.got, a.err = a.answer()
		a.answer = nil
	}
}

// ask begins to fetch the pieces that p names from one on.
func (k *keeper) ask(p Piece, from int) (*asked, error) {
	names, err := p.Names()
	if err != nil {
		return nil, err
	}
	a := &asked{}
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
func (k *keeper) keep(name Name, p Piece, below *asked, depth int) error {
	if depth > deepest {
		return corrupt("chunks are nested more than %d levels deep", deepest)
	}
	names, err := p.Names()
	if err != nil {
		return err
	}
	for from := 0; from < len(names); from += width {
		if from > 0 {
			if below, err = k.ask(p, from); err != nil {
				return err
			}
		}
		below.take()
		if below.err != nil {
			return below.err
		}
		if err := k.all(below, depth+1); err != nil {
			return err
		}
	}
	return k.dst.Put(name, p)
}

// all keeps pieces in their order. Meanwhile it fetches the pieces that the next ones name.
func (k *keeper) all(pieces *asked, depth int) error {
	var next []*asked
	defer func() {
		for _, a := range next {
			a.take()
		}
	}()
	for i, p := range pieces.got {
		for j := i + len(next); j < len(pieces.got) && len(next) < ahead; j++ {
			a, err := k.ask(pieces.got[j], 0)
			if err != nil {
				return err
			}
			next = append(next, a)
		}
		if err := k.keep(pieces.names[i], p, next[0], depth); err != nil {
			return err
		}
		next = next[1:]
	}
	return nil
}
