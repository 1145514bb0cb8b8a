package web

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

var (
	// corsRequestHeaders are the request headers that the document routes read, including those that they only refuse. A page
	// can read the reason for a refusal, but not the reason for a failed preflight request. conditions, digests and overrides
	// list the headers for preconditions, for checksums of the body, and for overriding the method.
	corsRequestHeaders = strings.Join(slices.Concat(
		[]string{
			"Authorization", "Cache-Control", clusterHeader, "Content-Encoding", "Content-Range", "Content-Type",
			ageHeader, "Idempotency-Key", "Last-Event-ID", "Range", receiptHeader,
		},
		conditions, digests, overrides), ", ")
	// corsResponseHeaders are the response headers of those routes that a browser hides from other sites by default.
	corsResponseHeaders = strings.Join([]string{"ETag", "Location", "Retry-After", RevHeader, receiptHeader, "WWW-Authenticate"}, ", ")
)

// sameSite refuses requests that a page of another site makes its visitor's browser send (WEB5). It checks two headers:
//
//   - Origin names the site of the page, and must be this node or an allowed site.
//   - Host must be a name of this node. This stops DNS rebinding, in which a foreign name resolves to this node's address, so
//     that Origin and Host agree. IP addresses cannot be rebound, so they are always accepted.
//
// Pages of Config.PublicURLs are the cluster's own, whatever Host a proxy sends. Pages of Config.Origins and of the cluster's
// other nodes may use the routes for documents, and read the responses. Forwarded and X-Forwarded-* are not trusted.
//
// rt is nil if the request matches no route.
func (s *Server) sameSite(a *response, r *http.Request, rt *Route) error {
	direct := r.Host == "" || s.knownHost(r.Host) // the request names this node, not a reverse proxy
	if !direct && !s.publicHost(r.Host) {
		// A renewed certificate may have the name. Only such a request looks, because that takes system calls.
		s.addCertifiedNames()
		direct = s.knownHost(r.Host)
		if !direct {
			return message.Errorf(message.Forbidden,
				"host %s is not a name of this node; use the node's IP address, or start dmalloc with `--public-url` set to the URL that clients use",
				message.Quote(r.Host))
		}
	}

	if rt.crossOrigin() { // a route that pages of other allowed sites may use
		a.Header().Add("Vary", "Origin")
	}
	for _, origin := range r.Header.Values("Origin") {
		u, err := url.Parse(origin)
		sameOrigin := direct && err == nil && u.Host != "" && strings.EqualFold(u.Host, r.Host)
		if sameOrigin {
			continue
		}

		// The page has another origin. Allowed origins may use the routes for documents. Only public URLs may use the rest.
		switch {
		case !s.allowsOrigin(r, origin):
			return message.Errorf(message.Forbidden,
				"cross-origin request from %s to %s is not allowed; if that origin is a proxy for this cluster, start dmalloc with `--public-url`; to let another site use documents, start it with `--allow-origin`",
				message.Quote(origin), message.Quote(r.Host))
		case rt.crossOrigin():
			a.Header().Set("Access-Control-Allow-Origin", origin)
			a.Header().Set("Access-Control-Expose-Headers", corsResponseHeaders)
		case !slices.Contains(s.cfg.PublicURLs, origin):
			return message.Errorf(message.Forbidden,
				"cross-origin request from %s is not allowed on this route; that origin may only use documents",
				message.Quote(origin))
		}
	}
	return nil
}

// publicHost reports whether a Host header names one of Config.PublicURLs. The port is ignored, because proxies often drop it.
func (s *Server) publicHost(host string) bool {
	name := strings.TrimSuffix(hostname(host), ".")
	return slices.ContainsFunc(s.cfg.PublicURLs, func(public string) bool {
		_, authority, _ := strings.Cut(public, "://")
		return strings.EqualFold(strings.TrimSuffix(hostname(authority), "."), name)
	})
}

// allowsOrigin reports whether pages of an origin may use documents.
func (s *Server) allowsOrigin(r *http.Request, origin string) bool {
	return slices.Contains(s.origins, origin) || slices.Contains(s.cfg.PublicURLs, origin) || s.isPeerOrigin(r, origin)
}

// isPreflight reports whether r is a CORS preflight request from an allowed origin. It also returns the method to route by, which
// for a preflight request is that of the request that it announces.
func (s *Server) isPreflight(r *http.Request) (method string, preflight bool) {
	wants := r.Header.Get("Access-Control-Request-Method")
	if r.Method != http.MethodOptions || wants == "" || !s.allowsOrigin(r, r.Header.Get("Origin")) {
		return r.Method, false
	}
	return wants, true
}

// allowPreflight responds to a preflight request. Authorization is left to the actual request, because only that has a token.
func (s *Server) allowPreflight(a *response, method string) error {
	h := a.Header()
	h.Set("Access-Control-Allow-Methods", method)
	h.Set("Access-Control-Allow-Headers", corsRequestHeaders)
	h.Set("Access-Control-Max-Age", "600") // seconds
	a.WriteHeader(http.StatusNoContent)
	return nil
}

// ParseOrigin parses the URL of a site, and normalizes it as browsers do for the Origin header.
func ParseOrigin(s string) (string, error) {
	u, err := url.Parse(strings.TrimSpace(s))
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" || strings.Contains(s, "*") {
		return "", message.Errorf(message.InvalidArgument,
			"invalid origin %s: expected the URL of a single site, such as https://app.example", message.Quote(s))
	}

	host, port := strings.ToLower(u.Hostname()), u.Port()
	if _, err := netip.ParseAddr(host); err != nil { // a domain name
		if host, err = idna.Lookup.ToASCII(host); err != nil {
			return "", message.Errorf(message.InvalidArgument, "invalid origin %s: %v", message.Quote(s), err)
		}
	} else if strings.Contains(host, ":") { // an IPv6 address
		host = "[" + host + "]"
	}

	defaultPorts := map[string]string{"http": "80", "https": "443"}
	if port == defaultPorts[u.Scheme] {
		port = ""
	}
	origin := u.Scheme + "://" + host
	if port != "" {
		origin += ":" + port
	}

	hasPath := strings.Trim(u.Path, "/") != ""
	if u.User != nil || hasPath || u.RawQuery != "" || u.Fragment != "" {
		return "", message.Errorf(message.InvalidArgument,
			"invalid origin %s: an origin has only a scheme, host and port; use %s", message.Quote(s), origin)
	}
	return origin, nil
}

// knownHost reports whether a Host header names this node: an IP address, localhost, a configured name, or a name from this machine's
// own settings. It does not trust DNS, because an attacker's name server can return any address.
func (s *Server) knownHost(host string) bool {
	name := host
	if h, _, err := net.SplitHostPort(host); err == nil {
		name = h
	}
	name = strings.TrimSuffix(strings.TrimPrefix(name, "["), "]")
	if _, err := netip.ParseAddr(name); err == nil {
		return true
	}
	_, known := s.names.Load(canonicalName(name))
	return known || localhost.Name(name)
}

// addNames makes the server accept requests for these host names until it stops.
func (s *Server) addNames(names []string) {
	for _, name := range names {
		s.names.Store(canonicalName(name), true)
	}
}

// addCertifiedNames adds the names in the node's current certificate. Those of earlier certificates stay, because open connections
// may still use them.
func (s *Server) addCertifiedNames() {
	if s.cfg.Certified != nil {
		s.addNames(s.cfg.Certified())
	}
}

func canonicalName(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
