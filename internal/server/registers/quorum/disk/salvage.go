package disk

import (
	"cmp"
	"os"

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/message"
)

// Remains gives access to whatever is still readable in the store of a stopped node. Unlike a Store, it modifies nothing and
// tolerates damage.
type Remains struct {
	Identity
	Damage error // why records may be missing, or nil
	store  *Store
}

// readOnlyFS opens files read-only. It inherits methods that write, but Remains calls only Open and List.
type readOnlyFS struct{ osFS }

func (readOnlyFS) Open(path string) (file, error) {
	return wrapFile(powerfs.OpenFile(path, os.O_RDONLY, 0))
}

// OpenRemains indexes the records in dir, up to the first damage in each segment. It takes the node and the incarnation from the
// manifest, or from id if the manifest is damaged. Of the options, it uses only Shards and Shard.
func OpenRemains(dir string, id Identity, o Options) (*Remains, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	// Build a Store only for its index and its methods that read. It takes no lock, and has no writer or compactor.
	s := &Store{
		dir:    dir,
		id:     id,
		opts:   o,
		fs:     readOnlyFS{},
		unlock: func() error { return nil },
		index:  newIndex(o),
	}

	// Read the manifest once to learn the identity. readManifest returns an intact manifest even if it fails because the identity
	// is not s.id, so ignore the error here. The second call below checks the manifest against the identity that was learned.
	m, _ := s.readManifest()
	if m.Cluster == id.Cluster {
		s.id = m.Identity
	}

	r := &Remains{Identity: s.id, store: s}
	names, _ := s.fs.List(dir) // readManifest reports a directory that cannot be read
	s.manifest, r.Damage = s.readManifest()
	if r.Damage == nil {
		_, r.Damage = s.leftovers(names) // fails if a segment that the manifest does not list shows that the manifest is outdated
	}

	// If the manifest is damaged or outdated, read every segment in the directory instead.
	segments := s.manifest.Segments
	if r.Damage != nil {
		segments = nil
		for _, name := range names {
			if number, ok := parseSegmentName(name); ok {
				segments = append(segments, segmentInfo{Number: number})
			}
		}
	}

	// readSegment indexes the records before any damage, so keep the first error and continue with the next segment.
	for i, known := range segments {
		sealed := i < len(segments)-1
		_, err := s.readSegment(known, sealed)
		r.Damage = cmp.Or(r.Damage, err)
	}
	s.publishBlobs() // for Blob
	return r, nil
}

// List returns up to limit registers in order, starting at from.
func (r *Remains) List(from message.RegisterID, limit int) []Entry {
	return r.store.List(from, limit, nil) // nil: of all shards
}

// Value returns the value of a register that List has returned.
func (r *Remains) Value(id message.RegisterID) ([]byte, error) {
	have, _, err := r.store.Get(id, MaxValue)
	return have.Value, err
}

// Blob is like Store.Blob.
func (r *Remains) Blob(name string) []byte { return r.store.Blob(name) }

// Close closes the files.
func (r *Remains) Close() error { return r.store.closeFiles() }
