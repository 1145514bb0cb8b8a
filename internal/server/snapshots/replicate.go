package snapshots

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// errNoSource reports that a missing part could not be fetched from any node. Its text names no chunk, so that all snapshots with
// this problem share one report.
var errNoSource = errors.New("no reachable node has an intact copy; bring back any node that is down; otherwise " + health.LostSnapshotAdvice)

// replicate fetches what this node lacks of the snapshots, the newest first. It reports whether it has everything.
func (s *Service) replicate(st *chunkstore.Store, d *message.Directory) (complete bool) {
	unrepaired := s.repair(st, d) // by root chunk, why a damaged part could not be repaired
	complete = len(unrepaired) == 0
	// Counting the copies of the snapshots asks every node, so do it at most once, and only if a fetch finds no source.
	keptInCluster := sync.OnceValues(func() ([]client.KeptSnapshot, error) {
		return s.host.Heap().KeptSnapshots(s.host.Context())
	})

	for _, x := range slices.Backward(d.Snapshots) {
		// Stop if cuts are queued, so that this goroutine can write them. Such a cut may be the missing part, and writing it is
		// much cheaper than fetching it.
		if s.host.Context().Err() != nil || len(s.queue) > 0 {
			return false
		}
		err := s.fetchOwned(st, d, x.ID, unrepaired)
		if err == nil {
			err = s.removeLateCuts(st, x.ID) // the snapshot's label now has their chunks
		}

		// Record the outcome for the node's status, in words that a user can act on.
		lost := false
		switch message.CodeOf(err) {
		case message.OutOfMemory:
			err = message.Errorf(message.OutOfMemory, "less than %s of disk space is free; free some, or remove old snapshots", message.SizeText(s.cfg.Reserve))
		case message.Missing:
			err = errNoSource
			all, _ := keptInCluster() // without an answer, nothing counts as lost
			lost = slices.ContainsFunc(all, func(k client.KeptSnapshot) bool { return k.ID == x.ID && k.Copies == 0 })
			if dir := s.keptChunks(); lost && dir != "" {
				err = errors.New(health.KeptStore(dir))
			}
		}
		s.noteFetch(x.ID, err, lost)
		complete = complete && err == nil
	}
	return complete
}

// owns reports whether this node should store a company's part of each snapshot. The registers count as the directory's part. An
// owner that is still a Raft learner counts too, so that it has begun to fetch its copies by the time it votes.
func (s *Service) owns(d *message.Directory, id message.CompanyID) bool {
	if c := d.Company(id); c != nil {
		return slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == s.host.ID() })
	}
	// The snapshot has a company that this cluster lacks. Its part has no owners, so package ring chooses the nodes that store
	// it.
	return slices.Contains(ring.SnapshotNodes(d, id), s.host.ID())
}

// fetchOwned fetches a snapshot's manifest, and the missing parts that this node owns. It also fails if one of the parts that it
// owns is among the unrepaired roots.
func (s *Service) fetchOwned(
	st *chunkstore.Store,
	d *message.Directory,
	id string,
	unrepaired map[image.Name]error,
) error {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return err
	}

	// The snapshot's label has the manifest as its value, and the parts that are stored here as its roots. If the label does not
	// exist yet, l is empty except for its Name.
	ctx := s.host.Context()
	l, found, err := st.Label(snapshotPrefix + id)
	if err != nil {
		return err
	}
	if !found { // fetch the manifest
		p, err := s.peerSource(ctx, d, noPreferredCompany).Get([]image.Name{name})
		if err != nil {
			return err
		}
		l.Value = p[0].Body
	}
	parts, names, err := manifestParts(l.Value) // names[i] is the root chunk of the part of the company parts[i]
	if err != nil {
		return err
	}

	var failed error
	for i, n := range names {
		if !s.owns(d, parts[i]) {
			continue
		}
		if slices.Contains(l.Roots, n) { // already stored
			failed = cmp.Or(failed, unrepaired[n])
			continue
		}

		// Commit after each part, so that a later failure does not discard it.
		draft := st.Draft()
		roots := append(slices.Clone(l.Roots), n)
		err := image.Copy(draft, s.peerSource(ctx, d, parts[i]), n)
		if err == nil {
			err = draft.Commit(l.Name, l.Value, roots...)
		}
		if err != nil {
			failed = errors.Join(err, draft.Abort())
			break
		}
		l.Roots = roots
	}

	s.noteStored(st, id, parts, names, l.Roots)       // for the node's report of missing copies
	if failed == nil && !found && len(l.Roots) == 0 { // this node owns no part, so it stores only the manifest
		return st.Draft().Commit(l.Name, l.Value)
	}
	return failed
}

// noPreferredCompany is passed to peerSource for chunks that may belong to any company. It is the ID of the directory, so the
// directory's owners are asked first.
const noPreferredCompany message.CompanyID = 0

// peerSource reads chunks from the other nodes, beginning with the owners of company id. Each read fails soon if no node
// answers, so a transfer needs no timeout of its own. If this node has set a corrupt store aside, the source asks this node last,
// because its FETCH handler also reads from that store.
func (s *Service) peerSource(ctx context.Context, d *message.Directory, id message.CompanyID) image.Source {
	nodes := service.Peers(d, s.host.ID(), id)
	if len(s.oldStores()) > 0 {
		nodes = append(nodes, s.host.ID())
	}
	return snapshots.NewChunkReader(ctx, s.host.Heap().SnapshotClient, nodes)
}
