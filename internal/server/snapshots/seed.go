package snapshots

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// A seed is the image that a restored company's replica starts from. A founder (one of the company's first replicas) needs it
// locally before it can start. The label "seat COMPANY REPLICA" keeps the image until a Raft snapshot contains all of it.

const seedPrefix = "seat "

func seedLabel(id message.CompanyID, replica uint64) string {
	return fmt.Sprintf("%s%s %d", seedPrefix, id, replica)
}

// Seeds lists the local replicas that need a seed, as of one instant.
type Seeds struct {
	Pending []Seed // replicas that this node is to found and has not started
	InUse   []Seed // replicas whose log still begins with their seed
}

// Seed identifies the initial state of one replica.
type Seed struct {
	Company message.CompanyID
	Replica uint64
}

// PinSeed labels the image that a replica of the restored company c starts from, and reports whether the image is
// stored here. If it is not, the service fetches it and then calls [Config.SeedReady].
func (s *Service) PinSeed(c *message.Company, replica uint64) (stored bool, err error) {
	st, err := s.openStore()
	if err != nil {
		return false, err
	}
	if _, found, err := st.Label(seedLabel(c.ID, replica)); found || err != nil {
		return found, err
	}

	var name image.Name
	if err := name.UnmarshalText([]byte(c.Image)); err != nil {
		return false, err
	}
	d := st.Draft()
	stored, err = d.Have(name)
	if stored && err == nil {
		return true, d.Commit(seedLabel(c.ID, replica), []byte(c.Tree), name)
	}
	s.triggerReconcile()
	return false, errors.Join(err, d.Abort())
}

// UnpinSeed releases a replica's seed, once a Raft snapshot contains it or the replica is deleted.
func (s *Service) UnpinSeed(id message.CompanyID, replica uint64) error {
	if s.neverUsed() {
		return nil
	}
	st, err := s.openStore()
	if err == nil {
		_, err = st.Remove(seedLabel(id, replica))
	}
	return err
}

// AttachSeed makes a replica start from its pinned seed. It does nothing if there is none. An error is reported when the
// replica reads the seed.
func (s *Service) AttachSeed(assignment *owner.Assignment) {
	if s.neverUsed() {
		return
	}
	st, err := s.openStore()
	if err != nil {
		assignment.Seed = func() (io.ReadCloser, error) { return nil, err }
		return
	}

	// The seed may be in a store that has been set aside.
	l, found, err := st.Label(seedLabel(assignment.Company, assignment.Replica))
	for _, old := range s.damagedStores() {
		if err == nil && !found {
			st = old
			l, found, err = old.Label(seedLabel(assignment.Company, assignment.Replica))
		}
	}
	if err == nil && !found {
		return
	}

	assignment.Tree = string(l.Value)
	assignment.Seed = func() (io.ReadCloser, error) {
		if err != nil {
			return nil, err
		}
		src := fallbackSource{s, st}
		got, err := src.Get(l.Roots)
		if err != nil {
			return nil, err
		}
		im, err := company.ParseSnapshotRoot(got[0])
		if err != nil {
			return nil, err
		}
		r, w := io.Pipe()
		go func() { w.CloseWithError(im.WriteTo(w, src, true)) }() // ends when r is closed, if not before
		return r, nil
	}
}

// fallbackSource reads chunks from the local store, and from other nodes if that fails.
type fallbackSource struct {
	service *Service
	local   *chunkstore.Store
}

func (x fallbackSource) Get(names []image.Name) ([]image.Piece, error) {
	got, err := x.local.Get(names)
	if err == nil || x.service.host.Heap() == nil {
		return got, err
	}
	host := x.service.host
	host.Log().Warn("read a snapshot", "error", err)
	peers := x.service.peerSource(host.Context(), host.Directory(), 0)
	return peers.Get(names)
}

// reconcileSeeds fetches the seeds that pending replicas lack, and deletes those that no replica needs.
func (s *Service) reconcileSeeds(st *chunkstore.Store, d *message.Directory, labels []chunkstore.Label) (err error) {
	seeds := s.cfg.Seeds(d)
	var unneeded []string
	for _, l := range labels {
		if !strings.HasPrefix(l.Name, seedPrefix) {
			continue
		}
		needed := seedInUse(seeds.InUse, l.Name) || seedPending(d, seeds.Pending, s.host.ID(), l.Name)
		if !needed {
			unneeded = append(unneeded, l.Name)
		}
	}
	for _, name := range unneeded {
		_, removeErr := st.Remove(name)
		err = errors.Join(err, removeErr)
	}

	for _, seed := range seeds.Pending {
		err = errors.Join(err, s.fetchSeed(st, d, d.Company(seed.Company), seed.Replica))
	}
	return err
}

// seedInUse reports whether label is the seed of a replica whose log still begins with it.
func seedInUse(inUse []Seed, label string) bool {
	for _, k := range inUse {
		if seedLabel(k.Company, k.Replica) == label {
			return true
		}
	}
	return false
}

// seedPending reports whether label is the seed of a company that this node is about to found.
func seedPending(d *message.Directory, pending []Seed, me message.NodeID, label string) bool {
	for _, seed := range pending {
		c := d.Company(seed.Company)
		for _, f := range c.Founders {
			if f.Node == me && seedLabel(c.ID, f.Replica) == label {
				return true
			}
		}
	}
	return false
}

// fetchSeed fetches a replica's seed from other nodes.
func (s *Service) fetchSeed(st *chunkstore.Store, d *message.Directory, c *message.Company, replica uint64) error {
	if _, found, err := st.Label(seedLabel(c.ID, replica)); found || err != nil {
		return err
	}

	var name image.Name
	if err := name.UnmarshalText([]byte(c.Image)); err != nil {
		return err
	}
	draft := st.Draft()
	err := image.Copy(draft, s.peerSource(s.host.Context(), d, c.ID), name)
	if err == nil {
		err = draft.Commit(seedLabel(c.ID, replica), []byte(c.Tree), name)
	}
	s.cfg.SeedFetched(Seed{c.ID, replica}, err)
	if err != nil {
		return errors.Join(fmt.Errorf("fetch the initial state of company %s: %w", c.ID, err), draft.Abort())
	}
	s.cfg.SeedReady()
	return nil
}
