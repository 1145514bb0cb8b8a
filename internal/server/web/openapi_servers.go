package web

import (
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// plainAuthority matches a host name or IP address with an optional port. Generators copy a server URL into source code, and
// OpenAPI treats braces in it as variables, so no other text from a Host header may reach it.
var plainAuthority = regexp.MustCompile(`^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?$`)

// servers returns the servers of the OpenAPI description. The URLs are absolute, so that they also work in a saved copy.
func (s *Server) servers(r *http.Request) []object {
	if len(s.cfg.PublicURLs) == 0 {
		return []object{{"url": requestOrigin(r), "description": "the node that served this description"}}
	}
	// List the public URLs, and not the request's Host, which a proxy may have rewritten to an address that only it can reach.
	// Clients use the first URL by default, so put first the one that best matches Host.
	var exact, sameName, others []object
	for _, public := range s.cfg.PublicURLs {
		server := object{"url": public, "description": "a public URL of the cluster"}
		_, authority, _ := strings.Cut(public, "://")
		switch {
		case strings.EqualFold(authority, r.Host):
			exact = append(exact, server)
		case strings.EqualFold(hostname(authority), hostname(r.Host)):
			sameName = append(sameName, server)
		default:
			others = append(others, server)
		}
	}
	return slices.Concat(exact, sameName, others)
}

// requestOrigin returns the URL at which the caller reached this node, or a relative URL if that is unknown.
func requestOrigin(r *http.Request) string {
	if plainAuthority.MatchString(r.Host) {
		return scheme(r) + "://" + r.Host
	}
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if ok && plainAuthority.MatchString(local.String()) {
		return scheme(r) + "://" + local.String()
	}
	return "/"
}
