package web

import (
	"net/http"

	"dmalloc/internal/transport/auth"
)

// checkOwner refuses other Unix users on a node without credentials (WEB7). Unlike a missing token, that also covers the static
// files: no page could help such a user, and the browser shows the refusal instead.
func (s *Server) checkOwner(a *response, r *http.Request) error {
	if !s.cfg.OwnerOnly || s.cfg.TLS != nil || len(*s.tokens.Load()) > 0 {
		return nil
	}
	refusal := auth.CheckOwner(connectionIn(r.Context()).localCaller())
	if refusal == nil || r.URL.Path == openPath {
		return nil
	}
	a.Header().Set("Connection", "close") // no later request on it could succeed
	return refusal
}
