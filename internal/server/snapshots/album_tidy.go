package snapshots

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/store"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	albumPause = 20 * time.Millisecond
	albumAgain = 2 * time.Second // after which what could not be fetched is asked for again
	fetchTime  = 10 * time.Minute

	directoryTimeout = 5 * time.Second // for a linearizable read of the directory
)

// learn takes in the directory's list. What is on it goes at once when it is there no longer.
func (a *Service) learn(d *message.Directory) {
	a.mu.Lock()
	for _, s := range d.Snapshots {
		delete(a.labels, snapLabel+s.ID)
	}
	a.mu.Unlock()
	a.look()
}

// look has run compare what is here with the directory's list.
func (a *Service) look() {
	wait.Signal(a.wake)
}

// empty says whether this node has never had a snapshot: then there is nothing to open.
func (a *Service) empty() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(a.host.Dir(), albumDir))
	return errors.Is(err, fs.ErrNotExist)
}

// tidy brings what is here nearer to the directory's list, and says when to look again; 0: not before something happens.
func (a *Service) tidy() time.Duration {
	d := a.host.Directory()
	if len(d.Snapshots) == 0 && a.empty() {
		return 0
	}
	s, err := a.store()
	if err == nil {
		err = a.forget(s, d)
	}
	if message.CodeOf(err) == message.Corrupt && a.renew(a.host.Context(), err) == nil {
		return albumPause
	}
	if err != nil {
		a.host.Log().Warn("tidy up snapshots", "error", err)
		return albumAgain
	}
	again := time.Duration(0)
	for _, x := range d.Snapshots {
		if a.host.Context().Err() != nil {
			return 0
		}
		if err := a.complete(s, d, x.ID); err != nil {
			a.host.Log().Debug("fetch a snapshot", "snapshot", x.ID, "error", err)
			again = albumAgain
		}
	}
	if a.expire() && again == 0 {
		again = cutLife
	}
	return again
}

// expire forgets old cuts, and says whether there are others.
func (a *Service) expire() (left bool) {
	a.mu.Lock()
	var tell []func(message.Kept, error)
	for id, m := range a.made {
		if time.Since(m.since) >= cutLife {
			tell = append(tell, m.waiting...)
			delete(a.made, id)
		}
	}
	left = len(a.made) > 0
	a.mu.Unlock()
	for _, f := range tell {
		f(message.Kept{}, message.Errorf(message.Unavailable, "node %s has not heard of this snapshot for %v; take it again", a.host.ID(), cutLife))
	}
	return left
}

// forget deletes snapshots that are not on the list any more, and cuts of which nobody made a snapshot. One that this process has
// just stored may not be on the list yet.
func (a *Service) forget(s *store.Store, d *message.Directory) error {
	labels, err := s.Labels()
	if err != nil {
		return err
	}
	extra := func(d *message.Directory) func(store.Label) bool {
		return func(l store.Label) bool {
			id, snapshot := strings.CutPrefix(l.Name, snapLabel)
			return !snapshot || !slices.ContainsFunc(d.Snapshots, func(x message.Snapshot) bool { return x.ID == id })
		}
	}
	if err := a.settle(s, d, labels); err != nil {
		return err
	}
	labels = slices.DeleteFunc(labels, func(l store.Label) bool {
		return strings.HasPrefix(l.Name, seatLabel) || !extra(d)(l) || a.fresh(l.Name)
	})
	if len(labels) == 0 {
		return nil
	}
	// The directory here may be an old one, and what the newer one lists may be nowhere else.
	ctx, cancel := context.WithTimeout(a.host.Context(), directoryTimeout)
	defer cancel()
	if d, err = a.host.Heap().Decided(ctx); err != nil {
		return err
	}
	for _, l := range labels {
		if extra(d)(l) {
			if _, err := s.Remove(l.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// fresh says whether a label is so new that it may still come to belong to a snapshot on the list.
func (a *Service) fresh(label string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, known := a.labels[label]
	if known && time.Since(at) >= cutLife {
		delete(a.labels, label)
		return false
	}
	return known
}

// complete fetches what this node should have of a snapshot: the companies that it owns.
func (a *Service) complete(s *store.Store, d *message.Directory, id string) error {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(a.host.Context(), fetchTime)
	defer cancel()
	l, found, err := s.Label(snapLabel + id)
	if err != nil {
		return err
	}
	if !found {
		p, err := a.remote(ctx, d, 0).Get([]image.Name{name})
		if err != nil {
			return err
		}
		l.Value = p[0].Body
	}
	record, names, err := past.Parse(recordPiece(l.Value))
	if err != nil {
		return err
	}
	have := l.Roots
	for i, n := range names {
		c := d.Company(record.Companies[i])
		if slices.Contains(have, n) || c == nil || !slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == a.host.ID() && !o.Joining }) {
			continue
		}
		draft := s.Draft()
		err := image.Keep(draft, a.remote(ctx, d, c.ID), n)
		if err == nil {
			have = append(slices.Clone(have), n)
			err = draft.Commit(snapLabel+id, l.Value, have...)
		}
		if err != nil {
			return errors.Join(err, draft.Drop())
		}
	}
	if !found && len(have) == 0 {
		return s.Draft().Commit(snapLabel+id, l.Value)
	}
	return nil
}

// remote reads pieces from the other nodes, beginning with the owners of company id.
func (a *Service) remote(ctx context.Context, d *message.Directory, id message.CompanyID) image.Source {
	return a.host.Heap().Pieces(ctx, service.Peers(d, a.host.ID(), id))
}
