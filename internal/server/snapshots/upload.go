package snapshots

import (
	"context"
	"errors"
	"sync"
	"time"

	"dmalloc/internal/core/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/store"
	"dmalloc/message"
)

// uploadTable are snapshots that clients send to this node from files, each by its token. The pieces come in order, so each is put behind
// those that it names.
//
//	STORE pieces ─▶ draft ─▶ … ─▶ STORE of the snapshot's own piece ─▶ label "snap ID" keeps them ─▶ the draft ends
//	                  └─▶ nothing has come for loadIdle: it is dropped
type uploadTable struct {
	mu      sync.Mutex // guards all
	byToken map[uint64]*upload
}

// upload is one of them.
type upload struct {
	mu       sync.Mutex // guards what follows: messages of a client may overtake each other
	draft    *store.Draft
	received uint64 // pieces so far
	idle     *time.Timer
}

const (
	uploadChunks, uploadAbort = 1, 2 // values of STORE

	maxUploads        = 4
	uploadIdleTimeout = 2 * time.Minute
)

// handleUpload answers a STORE of pieces. Size is how many came before, so a message that comes twice does no harm, and one that comes
// to a node that has forgotten the others is refused. Without pieces it says that more will come; value 2 gives the draft up.
func (s *Service) handleUpload(m *message.Message, reply service.Reply) {
	s.host.Slow(m, reply, fetchTimeout, func(ctx context.Context) (*message.Message, error) {
		if m.Value == uploadAbort {
			return m.Answer(message.Done, ""), s.closeUpload(m.Token)
		}
		pieces, err := image.ParsePieces(m.Data)
		if err != nil {
			return nil, err
		}
		l, err := s.openUpload(m.Token, m.Size == 0)
		if err != nil {
			return nil, err
		}
		if len(pieces) == 0 {
			return m.Answer(message.Done, ""), nil
		}
		added, err := s.appendChunks(ctx, l, m.Size, pieces)
		if err != nil {
			return nil, errors.Join(err, s.closeUpload(m.Token))
		}
		answer := m.Answer(message.Done, "")
		answer.Value = added
		return answer, nil
	})
}

// openUpload finds what is being loaded under a token, or begins it.
func (s *Service) openUpload(token uint64, begin bool) (*upload, error) {
	st, err := s.openStore()
	if err != nil {
		return nil, err
	}
	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	l := s.uploads.byToken[token]
	switch {
	case l != nil:
		l.idle.Reset(uploadIdleTimeout)
		return l, nil
	case !begin || token == 0:
		return nil, message.Errorf(message.Missing, "node %s does not know what came before of this snapshot: it was started anew, or nothing had come for %v; load the file again", s.host.ID(), uploadIdleTimeout)
	case len(s.uploads.byToken) >= maxUploads:
		return nil, message.Errorf(message.Busy, "node %s is loading %d snapshots, as many as it can; try again later, or connect to another node", s.host.ID(), maxUploads)
	}
	l = &upload{draft: st.Draft()}
	l.idle = time.AfterFunc(uploadIdleTimeout, func() {
		s.host.Go(func() { // not while the store is being closed
			if err := s.closeUpload(token); err != nil {
				s.host.Log().Warn("give up a snapshot that was being loaded", "error", err)
			}
		})
	})
	if s.uploads.byToken == nil {
		s.uploads.byToken = map[uint64]*upload{}
	}
	s.uploads.byToken[token] = l
	return l, nil
}

// appendChunks puts pieces into the draft, and says how many bytes were new so far.
func (s *Service) appendChunks(ctx context.Context, l *upload, before uint64, pieces []image.Piece) (added uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draft == nil {
		return 0, message.Errorf(message.Canceled, "the snapshot was given up while it was being loaded")
	}
	if before+uint64(len(pieces)) <= l.received { // they came twice
		return l.draft.Added(), nil
	}
	if before != l.received {
		return 0, message.Errorf(message.Stale, "%d pieces of the snapshot have come, and not %d", l.received, before)
	}
	others := s.peerSource(ctx, s.host.Directory(), 0)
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
		l.received++
	}
	return l.draft.Added(), nil
}

// closeUpload ends a draft. What belongs to a snapshot by now stays.
func (s *Service) closeUpload(token uint64) error {
	s.uploads.mu.Lock()
	l := s.uploads.byToken[token]
	delete(s.uploads.byToken, token)
	s.uploads.mu.Unlock()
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
