package web

import (
	"context"
	"time"

	"dmalloc/internal/sys/wait"
)

const (
	lingerTime = time.Second // for which a draining server that is still busy accepts requests and probes
	lingerPoll = 5 * time.Millisecond
)

// Drain is Close for a planned stop. It first ends the streams and tells clients to close their connections, but keeps
// serving until it is idle, so that a busy client does not send a request on a connection that is just being closed.
func (s *Server) Drain(ctx context.Context) error {
	s.endStreams()
	s.http.SetKeepAlivesEnabled(false)
	for begin := time.Now(); s.gate.open() > 0 && time.Since(begin) < lingerTime && ctx.Err() == nil; {
		wait.Sleep(ctx, lingerPoll)
	}
	return s.Close(ctx)
}
