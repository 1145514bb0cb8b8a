package snapshots

import (
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// fetchOwned fetches a snapshot's manifest, and the missing parts for the companies that this node owns. The registers
// count as the directory's part.
func (s *Service) fetchOwned(st *chunkstore.Store, d *message.Directory, id string) error {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return err
	}
	ctx := s.host.Context()
	l, found, err := st.Label(snapshotPrefix + id)
	if err != nil {
		return err
	}
	if !found {
		p, err := s.peerSource(ctx, d, 0).Get([]image.Name{name})
		if err != nil {
			return err
		}
		l.Value = p[0].Body
	}
	parts, names, err := manifestParts(l.Value)
	if err != nil {
		return err
	}
	have := l.Roots
	for i, n := range names {
		c := d.Company(parts[i])
		if slices.Contains(have, n) || c == nil || !slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == s.host.ID() && !o.Joining }) {
			continue
		}
		draft := st.Draft()
		err := image.Copy(draft, s.peerSource(ctx, d, c.ID), n)
		if err == nil {
			have = append(slices.Clone(have), n)
			err = draft.Commit(snapshotPrefix+id, l.Value, have...)
		}
		if err != nil {
			return errors.Join(err, draft.Abort())
		}
	}
	if !found && len(have) == 0 {
		return st.Draft().Commit(snapshotPrefix+id, l.Value)
	}
	return nil
}

// fetchOrphans fetches the parts of snapshots whose companies do not exist in this cluster, if the ring assigns them to
// this node. Such a snapshot was uploaded from a larger cluster. It returns the delay until the next attempt, or 0 if
// there is nothing to retry.
func (s *Service) fetchOrphans() time.Duration {
	d := s.host.Directory()
	for _, x := range d.Snapshots {
		if x.Companies < len(d.Companies) { // d.Companies includes the directory
			continue
		}
		if err := s.fetchOrphansOf(d, x.ID); err != nil {
			s.host.Log().Debug("fetch snapshot data of companies that are not in the cluster", "snapshot", x.ID, "error", err)
			return reconcileRetry
		}
	}
	return 0
}

func (s *Service) fetchOrphansOf(d *message.Directory, id string) error {
	st, err := s.openStore()
	if err != nil {
		return err
	}
	l, found, err := st.Label(snapshotPrefix + id)
	if err != nil || !found { // fetchOwned fetches the manifest
		return err
	}
	parts, names, err := manifestParts(l.Value)
	if err != nil {
		return err
	}
	for i, n := range names {
		company := parts[i]
		if slices.Contains(l.Roots, n) || d.Company(company) != nil || !slices.Contains(ring.SnapshotNodes(d, company), s.host.ID()) {
			continue
		}
		draft := st.Draft()
		err := image.Copy(draft, s.peerSource(s.host.Context(), d, company), n)
		if err == nil {
			l.Roots = append(l.Roots, n)
			err = draft.Commit(snapshotPrefix+id, l.Value, l.Roots...)
		}
		if err != nil {
			return errors.Join(err, draft.Abort())
		}
	}
	return nil
}

// peerSource reads chunks from the other nodes, beginning with the owners of company id. Each read fails soon if no node
// answers, so a transfer needs no timeout of its own.
func (s *Service) peerSource(ctx context.Context, d *message.Directory, id message.CompanyID) image.Source {
	return s.host.Heap().Pieces(ctx, service.Peers(d, s.host.ID(), id))
}
