package snapshots

import (
	"context"
	"errors"
	"sync"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// uploadTable holds the snapshots that clients are uploading from files, by token. A client sends each chunk after the
// chunks that it refers to.
//
//	STORE chunks ─▶ draft ─▶ … ─▶ STORE manifest ─▶ label "snap ID" keeps the chunks ─▶ the draft ends
//	                  └─▶ idle for uploadIdleTimeout: the draft is dropped
type uploadTable struct {
	mu      sync.Mutex // guards byToken
	byToken map[uint64]*upload
}

// upload is one upload in progress.
type upload struct {
	mu       sync.Mutex // guards what follows: a client's messages may be handled concurrently
	draft    *chunkstore.Draft
	received uint64 // number of chunks
	idle     *time.Timer
}

const (
	maxUploads        = 4
	uploadIdleTimeout = 2 * time.Minute
)

// handleUpload serves a STORE that carries chunks, or that discards an upload. The request counts the chunks sent before
// (q.Sent), so a duplicate message is harmless, and a node that has lost the earlier chunks refuses the message. A message
// without chunks is a keep-alive: openUpload restarts the idle timer.
func (s *Service) handleUpload(m *message.Message, reply service.Reply) {
	s.host.Slow(m, reply, untilDone, func(ctx context.Context) (*message.Message, error) {
		q := m.StoreRequest()
		if q.Step == message.StoreDiscard {
			return m.Answer(message.Done, ""), s.closeUpload(q.Token)
		}

		pieces, err := image.ParsePieces(m.Data)
		if err != nil {
			return nil, err
		}
		u, err := s.openUpload(q.Token, q.Sent == 0) // only the first message may start an upload
		if err != nil {
			return nil, err
		}
		if len(pieces) == 0 {
			return m.Answer(message.Done, ""), nil
		}

		added, err := s.appendChunks(ctx, u, q.Sent, pieces)
		if err != nil {
			s.triggerReconcile() // damaged files may be the cause, and reconcile checks them
			return nil, errors.Join(err, s.closeUpload(q.Token))
		}
		answer := m.Answer(message.Done, "")
		answer.Value = added // the bytes that the whole upload has added to the store so far
		return answer, nil
	})
}

// openUpload returns the upload with the given token. If there is none and begin is set, it starts one.
func (s *Service) openUpload(token uint64, begin bool) (*upload, error) {
	open := s.openStore
	if begin {
		open = s.writableStore // also checks the store, and replaces it if it is corrupt
	}
	st, err := open()
	if err != nil {
		return nil, err
	}

	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	u := s.uploads.byToken[token]
	switch {
	case u != nil:
		u.idle.Reset(uploadIdleTimeout)
		return u, nil
	case !begin || token == 0:
		return nil, message.Errorf(message.Missing, "node %s has no record of this snapshot upload: the node restarted, or the upload was idle for %v; load the file again", s.host.ID(), uploadIdleTimeout)
	case len(s.uploads.byToken) >= maxUploads:
		return nil, message.Errorf(message.Busy, "node %s has reached the limit of %d concurrent snapshot uploads; try again later, or connect to another node", s.host.ID(), maxUploads)
	}

	u = &upload{draft: st.Draft()}
	u.idle = time.AfterFunc(uploadIdleTimeout, func() {
		s.host.Go(func() { // does not run once the node is closing the store
			if err := s.closeUpload(token); err != nil {
				s.host.Log().Warn("discarding a snapshot upload failed", "error", err)
			}
		})
	})
	if s.uploads.byToken == nil {
		s.uploads.byToken = map[uint64]*upload{}
	}
	s.uploads.byToken[token] = u
	return u, nil
}

// appendChunks adds chunks to an upload's draft, and returns the number of new bytes in the draft so far. before is the number
// of chunks that the client has sent earlier.
func (s *Service) appendChunks(
	ctx context.Context,
	u *upload,
	before uint64,
	pieces []image.Piece,
) (added uint64, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.draft == nil { // closeUpload has run in the meantime
		return 0, message.Errorf(message.Canceled, "the snapshot upload was canceled")
	}
	if before+uint64(len(pieces)) <= u.received { // a duplicate message
		return u.draft.Added(), nil
	}
	if before != u.received {
		return 0, message.Errorf(message.Stale, "the node has received %d chunks of the snapshot, not %d", u.received, before)
	}

	others := s.peerSource(ctx, s.host.Directory(), noPreferredCompany)
	for _, p := range pieces {
		names, err := p.Names() // the chunk's children
		if err != nil {
			return 0, err
		}
		// The children must be stored first. Copy does nothing for those that are, and fetches the others from other nodes: an
		// incremental file omits the chunks that another snapshot has.
		for _, n := range names {
			if err := image.Copy(u.draft, others, n); err != nil {
				return 0, err
			}
		}
		if err := u.draft.Put(p.Name(), p); err != nil {
			return 0, err
		}
		u.received++
	}
	return u.draft.Added(), nil
}

// closeUpload ends an upload. Chunks that belong to a committed snapshot stay.
func (s *Service) closeUpload(token uint64) error {
	s.uploads.mu.Lock()
	u := s.uploads.byToken[token]
	delete(s.uploads.byToken, token)
	s.uploads.mu.Unlock()
	if u == nil {
		return nil
	}

	u.idle.Stop()
	u.mu.Lock()
	defer u.mu.Unlock()
	d := u.draft
	u.draft = nil
	if d == nil {
		return nil
	}
	return d.Abort()
}
