package snapshots

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/store"
	"dmalloc/message"
)

// loads are snapshots that clients send to this node from files, each by its token. The pieces come in order, so each is put behind
// those that it names.
//
//	STORE pieces ─▶ draft ─▶ … ─▶ STORE of the snapshot's own piece ─▶ label "snap ID" keeps them ─▶ the draft ends
//	                  └─▶ nothing has come for loadIdle: it is dropped
type loads struct {
	mu  sync.Mutex // guards all
	all map[uint64]*loading
}

// loading is one of them.
type loading struct {
	mu    sync.Mutex // guards what follows: messages of a client may overtake each other
	draft *store.Draft
	have  uint64 // pieces so far
	idle  *time.Timer
}

const (
	loadPieces, loadForget = 1, 2 // values of STORE

	mostLoads = 4
	loadIdle  = 2 * time.Minute
)

// answerLoad answers a STORE of pieces. Size is how many came before, so a message that comes twice does no harm, and one that comes
// to a node that has forgotten the others is refused. Without pieces it says that more will come; value 2 gives the draft up.
func (a *Service) answerLoad(m *message.Message, reply service.Reply) {
	a.host.Slow(m, reply, fetchTime, func(ctx context.Context) (*message.Message, error) {
		if m.Value == loadForget {
			return m.Answer(message.Done, ""), a.drop(m.Token)
		}
		pieces, err := image.ParsePieces(m.Data)
		if err != nil {
			return nil, err
		}
		l, err := a.loading(m.Token, m.Size == 0)
		if err != nil {
			return nil, err
		}
		if len(pieces) == 0 {
			return m.Answer(message.Done, ""), nil
		}
		added, err := a.take(ctx, l, m.Size, pieces)
		if err != nil {
			return nil, errors.Join(err, a.drop(m.Token))
		}
		answer := m.Answer(message.Done, "")
		answer.Value = added
		return answer, nil
	})
}

// loading finds what is being loaded under a token, or begins it.
func (a *Service) loading(token uint64, begin bool) (*loading, error) {
	s, err := a.store()
	if err != nil {
		return nil, err
	}
	a.loads.mu.Lock()
	defer a.loads.mu.Unlock()
	l := a.loads.all[token]
	switch {
	case l != nil:
		l.idle.Reset(loadIdle)
		return l, nil
	case !begin || token == 0:
		return nil, message.Errorf(message.Missing, "node %s does not know what came before of this snapshot: it was started anew, or nothing had come for %v; load the file again", a.host.ID(), loadIdle)
	case len(a.loads.all) >= mostLoads:
		return nil, message.Errorf(message.Busy, "node %s is loading %d snapshots, as many as it can; try again later, or connect to another node", a.host.ID(), mostLoads)
	}
	l = &loading{draft: s.Draft()}
	l.idle = time.AfterFunc(loadIdle, func() {
		a.host.Go(func() { // not while the store is being closed
			if err := a.drop(token); err != nil {
				a.host.Log().Warn("give up a snapshot that was being loaded", "error", err)
			}
		})
	})
	if a.loads.all == nil {
		a.loads.all = map[uint64]*loading{}
	}
	a.loads.all[token] = l
	return l, nil
}

// take puts pieces into the draft, and says how many bytes were new so far.
func (a *Service) take(ctx context.Context, l *loading, before uint64, pieces []image.Piece) (added uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draft == nil {
		return 0, message.Errorf(message.Canceled, "the snapshot was given up while it was being loaded")
	}
	if before+uint64(len(pieces)) <= l.have { // they came twice
		return l.draft.Added(), nil
	}
	if before != l.have {
		return 0, message.Errorf(message.Stale, "%d pieces of the snapshot have come, and not %d", l.have, before)
	}
	others := a.remote(ctx, a.host.Directory(), 0)
	for _, p := range pieces {
		names, err := p.Names()
		if err != nil {
			return 0, err
		}
		for _, n := range names { // a file may leave out what another snapshot has
			if err := image.Keep(l.draft, others, n); err != nil {
				return 0, err
			}
		}
		if err := l.draft.Put(p.Name(), p); err != nil {
			return 0, err
		}
		l.have++
	}
	return l.draft.Added(), nil
}

// drop ends a draft. What belongs to a snapshot by now stays.
func (a *Service) drop(token uint64) error {
	a.loads.mu.Lock()
	l := a.loads.all[token]
	delete(a.loads.all, token)
	a.loads.mu.Unlock()
	if l == nil {
		return nil
	}
	l.idle.Stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.draft
	if l.draft = nil; d == nil {
		return nil
	}
	return d.Drop()
}

// adopt fetches the parts of snapshots whose companies the cluster does not have, if this node is one of those that keep them, and
// says when to look again; 0: not before something happens.
func (a *Service) adopt() time.Duration {
	d := a.host.Directory()
	for _, x := range d.Snapshots {
		if x.Companies < len(d.Companies) { // the directory is one of those
			continue
		}
		if err := a.adoptOf(d, x.ID); err != nil {
			a.host.Log().Debug("fetch companies of a snapshot that the cluster lacks", "snapshot", x.ID, "error", err)
			return albumAgain
		}
	}
	return 0
}

func (a *Service) adoptOf(d *message.Directory, id string) error {
	s, err := a.store()
	if err != nil {
		return err
	}
	l, found, err := s.Label(snapLabel + id)
	if err != nil || !found { // complete fetches it
		return err
	}
	record, names, err := past.Parse(recordPiece(l.Value))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(a.host.Context(), fetchTime)
	defer cancel()
	for i, n := range names {
		company := record.Companies[i]
		if slices.Contains(l.Roots, n) || d.Company(company) != nil || !slices.Contains(ring.Keepers(d, company), a.host.ID()) {
			continue
		}
		draft := s.Draft()
		err := image.Keep(draft, a.remote(ctx, d, company), n)
		if err == nil {
			l.Roots = append(l.Roots, n)
			err = draft.Commit(snapLabel+id, l.Value, l.Roots...)
		}
		if err != nil {
			return errors.Join(err, draft.Drop())
		}
	}
	return nil
}

// copyOf is what this node has of one snapshot. Unlike copies it reads no more than that.
func (a *Service) copyOf(id string) (c message.Copy, err error) {
	c = message.Copy{ID: id, Companies: []message.CompanyID{}}
	s, err := a.store()
	if err != nil {
		return c, err
	}
	l, found, err := s.Label(snapLabel + id)
	if err != nil || !found {
		return c, err
	}
	record, names, err := past.Parse(recordPiece(l.Value))
	for i, n := range names {
		if slices.Contains(l.Roots, n) {
			c.Companies = append(c.Companies, record.Companies[i])
		}
	}
	return c, err
}
