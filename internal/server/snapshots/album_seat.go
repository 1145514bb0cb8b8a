package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/store"
	"dmalloc/message"
)

// A company that is restored begins with an image, which this node has already where it is to be a founder. The label "seat COMPANY
// REPLICA" keeps that image until a snapshot of Raft holds all of it.

const seatLabel = "seat "

func seatOf(id message.CompanyID, replica uint64) string {
	return fmt.Sprintf("%s%s %d", seatLabel, id, replica)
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

// PinSeed keeps what a company begins with here, and says whether it is here. Otherwise it is being fetched.
func (a *Service) PinSeed(c *message.Company, replica uint64) (is bool, err error) {
	s, err := a.store()
	if err != nil {
		return false, err
	}
	if _, found, err := s.Label(seatOf(c.ID, replica)); found || err != nil {
		return found, err
	}
	var name image.Name
	if err := name.UnmarshalText([]byte(c.Image)); err != nil {
		return false, err
	}
	d := s.Draft()
	if is, err = d.Have(name); is && err == nil {
		return true, d.Commit(seatOf(c.ID, replica), []byte(c.Tree), name)
	}
	a.look()
	return false, errors.Join(err, d.Drop())
}

// UnpinSeed lets the image go that a replica began with.
func (a *Service) UnpinSeed(id message.CompanyID, replica uint64) error {
	if a.empty() {
		return nil
	}
	s, err := a.store()
	if err == nil {
		_, err = s.Remove(seatOf(id, replica))
	}
	return err
}

// AttachSeed has a replica begin with what the label keeps, if there is one.
func (a *Service) AttachSeed(seat *owner.Seat) {
	if a.empty() {
		return
	}
	s, err := a.store()
	if err != nil {
		seat.Seed = func() (io.ReadCloser, error) { return nil, err }
		return
	}
	l, found, err := s.Label(seatOf(seat.Company, seat.Replica))
	if err == nil && !found {
		return
	}
	seat.Tree = string(l.Value)
	seat.Seed = func() (io.ReadCloser, error) {
		if err != nil {
			return nil, err
		}
		src := nearest{a, s}
		got, err := src.Get(l.Roots)
		if err != nil {
			return nil, err
		}
		im, err := company.ParseImage(got[0])
		if err != nil {
			return nil, err
		}
		r, w := io.Pipe()
		go func() { w.CloseWithError(im.WriteTo(w, src, true)) }() // ends when r is closed, if not before
		return r, nil
	}
}

// nearest reads pieces here, and from other nodes what is damaged here.
type nearest struct {
	a *Service
	s *store.Store
}

func (x nearest) Get(names []image.Name) ([]image.Piece, error) {
	got, err := x.s.Get(names)
	if err == nil || x.a.host.Heap() == nil {
		return got, err
	}
	x.a.host.Log().Warn("read a snapshot", "error", err)
	ctx, cancel := context.WithTimeout(x.a.host.Context(), fetchTime)
	defer cancel()
	return x.a.remote(ctx, x.a.host.Directory(), 0).Get(names)
}

// settle fetches what companies are to begin with here, and forgets what none does any more.
func (a *Service) settle(s *store.Store, d *message.Directory, labels []store.Label) (err error) {
	seeds := a.cfg.Seeds(d)
	var over []string
	for _, l := range labels {
		if strings.HasPrefix(l.Name, seatLabel) && !sits(seeds.InUse, l.Name) && !begins(d, seeds.Pending, a.host.ID(), l.Name) {
			over = append(over, l.Name)
		}
	}
	for _, name := range over {
		_, e := s.Remove(name)
		err = errors.Join(err, e)
	}
	for _, seed := range seeds.Pending {
		err = errors.Join(err, a.fetchSeat(s, d, d.Company(seed.Company), seed.Replica))
	}
	return err
}

// sits says whether the log of a replica here still begins with what a label keeps.
func sits(inUse []Seed, label string) bool {
	for _, k := range inUse {
		if seatOf(k.Company, k.Replica) == label {
			return true
		}
	}
	return false
}

// begins says whether a label is that of a company which is about to begin here.
func begins(d *message.Directory, pending []Seed, me message.NodeID, label string) bool {
	for _, seed := range pending {
		c := d.Company(seed.Company)
		for _, f := range c.Founders {
			if f.Node == me && seatOf(c.ID, f.Replica) == label {
				return true
			}
		}
	}
	return false
}

// fetchSeat gets what a company is to begin with here from the nodes that have it.
func (a *Service) fetchSeat(s *store.Store, d *message.Directory, c *message.Company, replica uint64) error {
	if _, found, err := s.Label(seatOf(c.ID, replica)); found || err != nil {
		return err
	}
	var name image.Name
	if err := name.UnmarshalText([]byte(c.Image)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(a.host.Context(), fetchTime)
	defer cancel()
	draft := s.Draft()
	err := image.Keep(draft, a.remote(ctx, d, c.ID), name)
	if err == nil {
		err = draft.Commit(seatOf(c.ID, replica), []byte(c.Tree), name)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("fetch what company %s begins with: %w", c.ID, err), draft.Drop())
	}
	a.cfg.SeedReady()
	return nil
}
