package snapshots

import (
	"context"
	"slices"
	"sync"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// valueSizes measures the tables, documents and registers of snapshots. The released formats do not record the size of tables
// and documents, so it must be computed. Adding a field would change the hashes that nodes of different versions must agree on.
type valueSizes struct {
	mu    sync.Mutex    // a canceled measurement may overlap with the next
	trees keytree.Sizes // caches the sizes of trees of keys, which snapshots often share
}

// of returns the bytes of keys, values, documents or registers in each part of the snapshot with the label l. It omits the
// companies that are not stored here, and those that it cannot read; the scrubber reports damage.
func (v *valueSizes) of(ctx context.Context, st *chunkstore.Store, l chunkstore.Label) map[message.CompanyID]uint64 {
	record, images, err := past.Parse(manifestChunk(l.Value))
	if err != nil || record.Format == 0 { // a snapshot of data format 5 records no format, and has no trees of keys to measure
		return nil
	}

	sizes := map[message.CompanyID]uint64{}
	if record.RegisterCount() > 0 { // as in listCopies
		sizes[message.RegisterPart] = record.Registers.Size
	}
	for i, root := range images { // root is the root chunk of record.Companies[i]
		if ctx.Err() != nil || !slices.Contains(l.Roots, root) {
			continue
		}
		if size, err := v.ofCompany(st, root); err == nil {
			sizes[record.Companies[i]] = size
		}
	}
	return sizes
}

// ofCompany returns the size of the keys and values of the company with the given root chunk.
func (v *valueSizes) ofCompany(src image.Source, root image.Name) (uint64, error) {
	got, err := src.Get([]image.Name{root})
	if err != nil {
		return 0, err
	}
	c, err := image.ParseCompany(got[0])
	if err != nil || c.Keys == 0 { // the company has no keys
		return 0, err
	}
	keys, err := c.KeyTree(src)
	if err != nil {
		return 0, err
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if v.trees == nil {
		v.trees = keytree.Sizes{}
	}
	return v.trees.Of(src, keys)
}
