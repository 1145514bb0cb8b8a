package image

import "dmalloc/message"

// Sink stores chunks. Putting a chunk that it already has is cheap.
type Sink interface {
	Put(Name, Piece) error // the Name must be the chunk's hash
	// Have reports whether the sink has a chunk and all of its dependencies. If so, the sink must retain them.
	Have(Name) (bool, error)
}

// Put hashes a chunk and stores it.
func Put(sink Sink, p Piece) (Name, error) {
	n := p.Name()
	return n, sink.Put(n, p)
}

// Source returns chunks in the order of the requested names. Each chunk matches its name.
type Source interface {
	Get(names []Name) ([]Piece, error)
}

// AsyncSource is a Source that supports concurrent requests.
type AsyncSource interface {
	Source
	// Ask starts a request without blocking. The caller must call answer exactly once.
	Ask(names []Name) (answer func() ([]Piece, error))
}

// getOne fetches a single chunk.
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

// Copy copies root and its dependencies from src to dst, root last. It skips chunks that dst has. If src is an AsyncSource, Copy
// pipelines its requests, and leaves none in flight when it returns.
func Copy(dst Sink, src Source, root Name) error {
	if have, err := dst.Have(root); have || err != nil {
		return err
	}
	p, err := getOne(src, root)
	if err != nil {
		return err
	}

	k := copier{dst, src}
	firstChildren, err := k.startFetch(p, 0)
	if err != nil {
		return err
	}
	defer firstChildren.wait() // every request must be awaited, also after an error
	return k.copyChunk(root, p, firstChildren, 0)
}

const (
	maxDepth    = 64 // deeper than any valid chunk tree
	maxPrefetch = 4  // requests in flight per level, each for up to 32 pages
)

// copier holds the arguments of Copy. It walks the tree depth first, and stores a chunk after its children (IMAGE4). Two methods
// call each other: copyChunk fetches the children of one chunk, 32 at a time, and copyChunks copies each child of such a batch.
// To hide the latency, copyChunks requests the first children of the next few chunks before it descends into the current one.
type copier struct {
	dst Sink
	src Source
}

// fetch is a request for up to 32 children of a chunk, excluding those that the destination has.
type fetch struct {
	names  []Name
	answer func() ([]Piece, error) // nil if the reply was received or no request was needed
	got    []Piece
	err    error
}

// wait waits for the reply.
func (a *fetch) wait() {
	if a.answer != nil {
		a.got, a.err = a.answer()
		a.answer = nil
	}
}

// startFetch requests up to 32 children of p, starting at index from.
func (k *copier) startFetch(p Piece, from int) (*fetch, error) {
	names, err := p.Names()
	if err != nil {
		return nil, err
	}

	a := &fetch{}
	batch := names[min(from, len(names)):min(from+width, len(names))]
	for _, n := range batch {
		have, err := k.dst.Have(n)
		if err != nil {
			return nil, err
		}
		if !have {
			a.names = append(a.names, n)
		}
	}

	if len(a.names) == 0 {
		return a, nil
	}
	if src, ok := k.src.(AsyncSource); ok {
		a.answer = src.Ask(a.names)
	} else {
		a.answer = func() ([]Piece, error) { return k.src.Get(a.names) } // the request is sent only when wait is called
	}
	return a, nil
}

// copyChunk stores p after all of its children. below is the request for the first 32 children, which the caller has started.
func (k *copier) copyChunk(name Name, p Piece, below *fetch, depth int) error {
	if depth > maxDepth {
		return corrupt("chunks are nested more than %d levels deep", maxDepth)
	}
	names, err := p.Names()
	if err != nil {
		return err
	}

	for from := 0; from < len(names); from += width { // width is 32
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

// copyChunks copies the fetched chunks in order, and prefetches the children of the next ones.
func (k *copier) copyChunks(pieces *fetch, depth int) error {
	var next []*fetch // the requests for the children of the current chunk and of those after it
	defer func() {    // every request must be awaited, also after an error
		for _, a := range next {
			a.wait()
		}
	}()

	for i, p := range pieces.got {
		// Keep up to maxPrefetch requests in flight. next[0] is the one for the children of p.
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
