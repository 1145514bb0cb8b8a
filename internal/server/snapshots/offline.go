package snapshots

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// Offline reads snapshots from the data directories of stopped nodes. It implements [image.Source].
type Offline struct {
	stores    []storeReader
	records   map[image.Name]message.SnapshotRecord // the decoded manifests, by snapshot ID
	manifests map[image.Name][]byte                 // the same manifests, encoded
}

// OpenOffline opens the snapshot stores in dirs, read-only. Each of dirs is the data directory of a cluster, or of a
// node that joined one. It reads what it can of a damaged store, skips one that cannot be read, and passes the reasons to tell.
func OpenOffline(dirs []string, tell func(error)) (*Offline, error) {
	o := &Offline{records: map[image.Name]message.SnapshotRecord{}, manifests: map[image.Name][]byte{}}
	var found []string
	var setAside []string // the nodes' earlier, damaged stores, which may still have chunks
	for _, dir := range dirs {
		if _, err := os.ReadDir(dir); err != nil {
			return nil, message.Errorf(message.InvalidArgument, "cannot read data directory %s: %v", dir, errors.Unwrap(err))
		}
		for _, store := range findStores(dir) {
			found = append(found, store)
			setAside = append(setAside, chunkstore.FindSetAside(store)...)
		}
	}

	skipped := false
	skip := func(err error) {
		if err != nil {
			skipped = true
			tell(err)
		}
	}
	for _, dir := range found {
		err := o.open(dir)
		skip(err)
		if message.CodeOf(err) == message.Corrupt {
			skip(o.openRemains(dir))
		}
	}
	for _, dir := range setAside {
		skip(o.openRemains(dir))
	}

	if len(o.records) == 0 {
		defer o.Close()
		if skipped {
			return nil, message.Errorf(message.Missing, "no snapshot in %s could be read; see the warnings for the reasons", strings.Join(dirs, ", "))
		}
		return nil, message.Errorf(message.Missing, "no snapshots found in %s; specify the directory that was given to `dmalloc up --data`", strings.Join(dirs, ", "))
	}
	return o, nil
}

// open adds the store in dir, and the manifests of its snapshots.
func (o *Offline) open(dir string) error {
	if chunkstore.InUse(dir) {
		return fmt.Errorf("%s is in use by a running node; query the cluster instead: `dmalloc shell --connect HOST:PORT -c 'snap ls'`", dir)
	}
	s, err := chunkstore.Open(chunkstore.Config{Dir: dir, ReadOnly: true})
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; run this command as the user who ran the cluster", err)
	}
	if err != nil {
		return err
	}
	return o.add(dir, s)
}

// openRemains is open for a store that is damaged.
func (o *Offline) openRemains(dir string) error {
	remains, err := chunkstore.OpenRemains(dir)
	if err != nil {
		return err
	}
	return o.add(dir, remains)
}

// add adds an open store, and the manifests of its snapshots.
func (o *Offline) add(dir string, s storeReader) error {
	o.stores = append(o.stores, s)
	labels, err := s.Labels() // the error is returned last, so that the labels that could be read are used
	for _, l := range labels {
		if !strings.HasPrefix(l.Name, snapshotPrefix) {
			continue
		}
		p := manifestChunk(l.Value)
		record, _, err := past.Parse(p)
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		o.records[p.Name()] = record
		o.manifests[p.Name()] = slices.Clone(l.Value)
	}
	return err
}

// Close closes the stores.
func (o *Offline) Close() error {
	var all []error
	for _, s := range o.stores {
		all = append(all, s.Close())
	}
	o.stores = nil
	return errors.Join(all...)
}

// Snapshots lists the snapshots that any of the nodes knew, oldest first. Their chunks may be in other directories.
func (o *Offline) Snapshots() (all []image.Name) {
	for n := range o.records {
		all = append(all, n)
	}
	slices.SortFunc(all, func(x, y image.Name) int {
		if d := o.records[x].TakenMS - o.records[y].TakenMS; d != 0 {
			return cmp.Compare(d, 0)
		}
		return strings.Compare(x.String(), y.String())
	})
	return all
}

// Record returns a snapshot's manifest.
func (o *Offline) Record(n image.Name) message.SnapshotRecord { return o.records[n] }

// Find returns the only snapshot whose ID starts with begin, or the newest one for [message.LastSnapshot].
func (o *Offline) Find(begin string) (n image.Name, err error) {
	all := o.Snapshots()
	if begin == message.LastSnapshot && len(all) > 0 {
		return all[len(all)-1], nil
	}

	var found []image.Name
	for _, n := range all {
		if begin != "" && strings.HasPrefix(n.String(), strings.ToLower(begin)) {
			found = append(found, n)
		}
	}
	switch len(found) {
	case 0:
		return n, message.Errorf(message.Missing, "no snapshot ID starts with %s; run `dmalloc snap ls --data DIR` to list the snapshots", message.Quote(begin))
	case 1:
		return found[0], nil
	}
	return n, message.Errorf(message.InvalidArgument, "%d snapshot IDs start with %s; give more digits", len(found), message.Quote(begin))
}

// Get reads each chunk from a store that has an undamaged copy.
func (o *Offline) Get(names []image.Name) ([]image.Piece, error) {
	all := make([]image.Piece, 0, len(names))
	for _, n := range names {
		p, err := o.readChunk(n)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// readChunk tries each store in turn. If all fail, it prefers an error that says more than that the chunk is missing.
func (o *Offline) readChunk(n image.Name) (image.Piece, error) {
	if body, ok := o.manifests[n]; ok { // a store keeps a manifest in a label, and not among its chunks
		return manifestChunk(body), nil
	}

	worst := error(message.Errorf(message.Missing, "snapshot chunk %s was not found in these directories; add the data directories of the other nodes: --data DIR --data DIR", n))
	for i, s := range o.stores {
		got, err := s.Get([]image.Name{n})
		if err == nil {
			o.stores[0], o.stores[i] = o.stores[i], o.stores[0] // it probably has the next chunks too
			return got[0], nil
		}
		if message.CodeOf(err) != message.Missing && !errors.Is(err, fs.ErrNotExist) {
			worst = err
		}
	}
	return image.Piece{}, worst
}
