package document

// This file manages the pending changes of a local copy. A copy has at most two layers of them: those that are in flight to the
// cluster, and those that were made since. With one layer, the changes are in Document.Changes. With two, Document.Base is the
// state after the first layer and has its changes, and Document.Changes has the second.

// Commit records the user's edit from older to newer. It returns newer with its pending changes, under an id that the caller
// generates. If older already has changes, they may be in flight, so older (or its Base, if it has one) becomes the Base of the
// new changes.
func Commit(older, newer *Document, id string) *Document { return commit(older, newer, id, nil) }

// commit is Commit under a guard, which may be nil.
func commit(older, newer *Document, id string, g *guard) *Document {
	x := *newer
	x.ChangesID = id
	x.Base = nil
	from := older
	if older.isAhead() {
		if older.Base != nil {
			from = older.Base
		}
		x.Base = from
	}
	x.Changes = diff(from, newer, g)
	return &x
}

// isAhead reports whether the document has changes that the cluster may not have.
func (d *Document) isAhead() bool { return d.ChangesID != "" || len(d.Changes) > 0 }

// Rebase applies the pending changes of newer, the local copy, to older, a state that comes from the cluster and lacks them. id
// becomes the ID of the second layer of changes, if there is one, because that layer has to be recomputed.
func Rebase(newer, older *Document, id string) *Document { return rebase(newer, older, id, nil) }

// rebase is Rebase under a guard.
func rebase(newer, older *Document, id string, g *guard) *Document {
	if !newer.isAhead() {
		return older
	}
	if newer.Base == nil {
		x := *replay(older, newer.Changes, g)
		x.Changes = newer.Changes
		x.ChangesID = newer.ChangesID
		x.Base = nil
		return &x
	}

	// Replay the changes in flight first, and then those that were made on top of them.
	base := *replay(older, newer.Base.Changes, g)
	base.Changes = newer.Base.Changes
	base.ChangesID = newer.Base.ChangesID
	base.Base = nil

	x := *replay(&base, newer.Changes, g)
	x.Changes = diff(&base, &x, g)
	x.ChangesID = id
	x.Base = &base
	return &x
}

// MarkSynced returns d without the changes that the cluster has acknowledged under id. Call it before Rebase.
func MarkSynced(d *Document, id string) *Document {
	x := *d
	switch {
	case !d.isAhead():
		return d
	case d.Base == nil && d.ChangesID == id: // the only layer is acknowledged
		x.Changes = nil
		x.ChangesID = ""
	case d.Base != nil && d.Base.ChangesID == id: // the first layer is acknowledged, and the second remains
		x.Base = nil
	default:
		return d
	}
	return &x
}
