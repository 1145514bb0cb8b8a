package node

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
	"dmalloc/internal/server/store"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	albumPause = 20 * time.Millisecond
	albumAgain = 2 * time.Second // after which what could not be fetched is asked for again
	fetchTime  = 10 * time.Minute
)

// learn takes in the directory's list. What is on it goes at once when it is there no longer.
func (a *album) learn(d *message.Directory) {
	a.mu.Lock()
	for _, s := range d.Snapshots {
		delete(a.labels, snapLabel+s.ID)
	}
	a.mu.Unlock()
	a.look()
}

// look has run compare what is here with the directory's list.
func (a *album) look() {
	wait.Signal(a.wake)
}

// empty says whether this node has never had a snapshot: then there is nothing to open.
func (a *album) empty() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(a.n.cfg.Dir, albumDir))
	return errors.Is(err, fs.ErrNotExist)
}

// tidy brings what is here nearer to the directory's list, and says when to look again; 0: not before something happens.
func (a *album) tidy() time.Duration {
	d := a.n.directory.Load()
	if len(d.Snapshots) == 0 && a.empty() {
		return 0
	}
	s, err := a.store()
	if err == nil {
		err = a.forget(s, d)
	}
	if message.CodeOf(err) == message.Corrupt && a.renew(a.n.ctx, err) == nil {
		return albumPause
	}
	if err != nil {
		a.n.cfg.Log.Warn("tidy up snapshots", "error", err)
		return albumAgain
	}
	again := time.Duration(0)
	for _, x := range d.Snapshots {
		if a.n.ctx.Err() != nil {
			return 0
		}
		if err := a.complete(s, d, x.ID); err != nil {
			a.n.cfg.Log.Debug("fetch a snapshot", "snapshot", x.ID, "error", err)
			again = albumAgain
		}
	}
	if a.expire() && again == 0 {
		again = cutLife
	}
	return again
}

// expire forgets old cuts, and says whether there are others.
func (a *album) expire() (left bool) {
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
		f(message.Kept{}, message.Errorf(message.Unavailable, "node %s has not heard of this snapshot for %v; take it again", a.n.cfg.ID, cutLife))
	}
	return left
}

// forget deletes snapshots that are not on the list any more, and cuts of which nobody made a snapshot. One that this process has
// just stored may not be on the list yet.
func (a *album) forget(s *store.Store, d *message.Directory) error {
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
	ctx, cancel := context.WithTimeout(a.n.ctx, planTime)
	defer cancel()
	if d, err = a.n.heap.Decided(ctx); err != nil {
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
func (a *album) fresh(label string) bool {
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
func (a *album) complete(s *store.Store, d *message.Directory, id string) error {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(a.n.ctx, fetchTime)
	defer cancel()
	l, found, err := s.Label(snapLabel + id)
	if err != nil {
		return err
	}
	if !found {
		p, err := a.n.heap.Pieces(ctx, a.others(d, 0)).Get([]image.Name{name})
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
		if slices.Contains(have, n) || c == nil || !slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == a.n.cfg.ID && !o.Joining }) {
			continue
		}
		draft := s.Draft()
		err := image.Keep(draft, a.n.heap.Pieces(ctx, a.others(d, c.ID)), n)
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

// others are the nodes that may have a company's part of a snapshot: its owners, then the rest.
func (a *album) others(d *message.Directory, id message.CompanyID) (all []message.NodeID) {
	if c := d.Company(id); c != nil {
		all = c.OwnerNodes()
	}
	for _, n := range d.Nodes {
		if !n.Gone && !slices.Contains(all, n.ID) {
			all = append(all, n.ID)
		}
	}
	return slices.DeleteFunc(all, func(n message.NodeID) bool { return n == a.n.cfg.ID })
}
