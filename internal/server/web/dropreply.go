package web

import (
	"net/http"
	"slices"
	"strings"
)

// dropsReply decides whether the fault `drop replies` discards the response to a request.
func (s *Server) dropsReply(r *http.Request) bool {
	if s.cfg.DropReply == nil {
		return false
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return false
	}
	return s.cfg.DropReply() && !s.neverDropped(r.URL.Path)
}

// neverDropped reports whether a feature exempts a path from the fault `drop replies`.
func (s *Server) neverDropped(path string) bool {
	return slices.ContainsFunc(s.features, func(f Feature) bool {
		return slices.ContainsFunc(f.NeverDropped, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
	})
}

// discarded is a ResponseWriter that sends nothing.
type discarded struct{ http.ResponseWriter }

func (discarded) WriteHeader(int)               {}
func (discarded) Write(p []byte) (int, error)   { return len(p), nil }
func (discarded) Flush()                        {}
func (d discarded) Unwrap() http.ResponseWriter { return d.ResponseWriter } // for deadlines
