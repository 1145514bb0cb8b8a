package snapshots

import (
	"context"
	"slices"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// wholeTables returns the tables of d, except those whose drop had begun when the images were captured. The manifest omits
// those, so that a reader of only the manifest does not count them. After a restore, the leaders delete their remaining keys.
func (sc SnapshotClient) wholeTables(
	ctx context.Context,
	d *message.Directory,
	companies []message.CompanyID,
	images []image.Name,
) []message.Table {
	if len(d.Tables) == 0 {
		return d.Tables
	}

	// A drop begins by setting the table's marker key, which is never removed. A table without a marker now therefore had none
	// at the cut. For the other tables, look for the marker in the images.
	whole := sc.contents.Tables.WithoutDropped(ctx, d.Tables...)
	suspects := slices.DeleteFunc(slices.Clone(d.Tables), func(t message.Table) bool { return hasTable(whole, t) })
	var nodes []message.NodeID
	for _, n := range d.Present() {
		nodes = append(nodes, n.ID)
	}
	record := message.SnapshotRecord{Companies: companies, Tables: suspects}
	captured := past.OpenImages(NewChunkReader(ctx, sc, nodes), record, images)
	whole = append(whole, captured.Tables()...) // Tables returns the suspects that have no marker in the images
	return slices.DeleteFunc(slices.Clone(d.Tables), func(t message.Table) bool { return !hasTable(whole, t) })
}

func hasTable(all []message.Table, t message.Table) bool {
	return slices.ContainsFunc(all, func(x message.Table) bool { return x.ID == t.ID })
}
