package web

import (
	"net/http"
	"slices"
	"strings"
)

// dropsReply decides whether the fault `drop replies` discards the response to a request.
func (s *Server) dropsReply(r *http.Request) bool {
	if s.cfg.DropReply == nil || r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions {
		return false
	}
	return s.cfg.DropReply() && !slices.ContainsFunc(s.features, func(f Feature) bool {
		return slices.ContainsFunc(f.NeverDropped, func(p string) bool { return strings.HasPrefix(r.URL.Path, p) })
	})
}

// discarded is a ResponseWriter that sends nothing.
type discarded struct{ http.ResponseWriter }

func (discarded) WriteHeader(int)               {}
func (discarded) Write(p []byte) (int, error)   { return len(p), nil }
func (discarded) Flush()                        {}
func (d discarded) Unwrap() http.ResponseWriter { return d.ResponseWriter } // for deadlines
