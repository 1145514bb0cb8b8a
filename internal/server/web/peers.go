package web

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// A page fails over to another node when its own dies. To a browser, that node is a different origin, because its port differs. So
// nodes accept cross-origin document requests from each other's pages, and tell pages their addresses.

const (
	peersTTL  = 2 * time.Second        // how long the cached directory is used
	peersWait = 500 * time.Millisecond // the timeout of a refresh; if that fails, the old directory stays in use
)

// peers caches the directory, so that untrusted pages cannot make a node fetch it repeatedly.
type peers struct {
	mu        sync.Mutex // guards the fields below
	directory *message.Directory
	read      time.Time // when the last refresh began
}

func originRoutes() []Route {
	return []Route{
		{
			Method:    "GET",
			Path:      "/v1/origins",
			Name:      "origins",
			About:     "list the URLs of the nodes, which a web page uses to fail over when its node goes down",
			Scope:     ScopeAny,
			Role:      message.ReadOnly,
			Status:    http.StatusOK,
			Unlimited: true,
			Handler:   HandleSimple(listOrigins),
		},
	}
}

// cachedDirectory returns the directory, and refreshes it first if it is older than peersTTL. It returns nil if it never got one.
func (s *Server) cachedDirectory(ctx context.Context) *message.Directory {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()

	now := time.Now()
	if s.peers.directory == nil || now.Sub(s.peers.read) > peersTTL {
		ctx, cancel := context.WithTimeout(ctx, peersWait)
		defer cancel()
		if d, _ := s.cfg.Heap.Directory(ctx); d != nil { // on failure, Directory returns the last copy that the node has
			s.peers.directory = d
		}
		s.peers.read = now
	}
	return s.peers.directory
}

// isPeerOrigin reports whether an Origin is that of a page that some node of this cluster has served.
func (s *Server) isPeerOrigin(r *http.Request, origin string) bool {
	u, err := url.Parse(origin)
	if err != nil || u.Scheme != scheme(r) || r.Host == "" {
		return false
	}

	requestHost := hostname(r.Host)
	if isLoopback(requestHost) && isLoopback(u.Hostname()) {
		requestHost = u.Hostname() // localhost and 127.0.0.1 are the same machine
	}

	d := s.cachedDirectory(r.Context())
	if d == nil {
		return false
	}
	return slices.ContainsFunc(d.Present(), func(n message.Node) bool { // the nodes that have not left
		return strings.EqualFold(browserAddress(d, n, s.cfg.Node, requestHost), u.Host)
	})
}

// nodeOrigins is what a page needs to fail over to another node.
type nodeOrigins struct {
	Cluster string   `json:"cluster"` // its id: another cluster at the same address has other documents
	Origins []string `json:"origins"`
}

func listOrigins(_ context.Context, c *Call, _ Heap) (nodeOrigins, error) {
	return c.NodeOrigins(), nil
}

// NodeOrigins returns the URLs at which the browser that sent this request can reach the nodes. Behind a proxy, these are the
// public URLs. A node's own address, such as 127.0.0.1:8000, could belong to another program on the browser's machine, and the
// page would send its token there.
func (c *Call) NodeOrigins() nodeOrigins {
	out := nodeOrigins{Cluster: c.s.cfg.Cluster, Origins: append([]string{}, c.s.cfg.PublicURLs...)}
	d := c.s.cachedDirectory(c.R.Context())
	if d == nil {
		return out
	}
	out.Cluster = d.Settings.Cluster
	if len(out.Origins) > 0 { // there are public URLs
		return out
	}

	for _, n := range d.Present() {
		if address := browserAddress(d, n, c.s.cfg.Node, hostname(c.R.Host)); address != "" {
			out.Origins = append(out.Origins, scheme(c.R)+"://"+address)
		}
	}
	return out
}

// clusterHeader names the cluster that a request is meant for, by the ID that /v1/origins has returned.
const clusterHeader = "Cluster-Id"

// checkCluster refuses a request that is meant for another cluster, which used to run at this address. It runs before
// authentication, because such a request has a token of the other cluster, and would otherwise get a misleading 401.
func (s *Server) checkCluster(r *http.Request) error {
	for _, id := range r.Header[clusterHeader] {
		if id != s.cfg.Cluster {
			return &StatusError{
				Status: http.StatusMisdirectedRequest,
				Code:   message.Unavailable.String(),
				Text: "the request is for cluster " + message.Quote(id) +
					", but another cluster now answers at this address; nothing was changed; " +
					"restart the original nodes with their data directories, or connect again to use the new cluster",
			}
		}
	}
	return nil
}

// checkGeneration lets a client detect that a restore has replaced the heap between its requests. The first request sends the header
// Heap-Generation with the value "current". Later requests send the value from its response, and fail if that is out of date.
func (c *Call) checkGeneration() error {
	const header = "Heap-Generation"
	given := c.R.Header.Get(header)
	if given == "" || c.s.cfg.Directory == nil {
		return nil
	}
	seen, err := strconv.ParseUint(given, 10, 64)
	if err != nil && given != "current" {
		return message.Errorf(message.InvalidArgument,
			"invalid %s %s: expected \"current\", or the value from an earlier response; nothing was changed",
			header, message.Quote(given))
	}

	// The generation is d.Generations, a number that grows with every restore and recovery.
	d := c.s.cfg.Directory(seen) // if the node's copy is older than what the client has seen, this tries to update it
	switch {
	case given == "current":
		c.W.Header().Set(header, strconv.FormatUint(d.Generations(), 10))
	case seen == d.Generations(): // the request must also fail if a restore happens while it runs
		c.R = c.R.WithContext(multistep.At(c.R.Context(), d))
	case seen > d.Generations():
		return message.Errorf(message.Unavailable, "this node has not reached %s %d; nothing was changed; try another node", header, seen)
	default:
		return multistep.ErrReplaced
	}
	return nil
}

func scheme(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	return "http"
}

// browserAddress returns the HTTP address of n, or "" if it has none. The address is for a browser that reached the node self under
// the name requestHost. The listen address is not enough: a wildcard has no host name, and a loopback address has several.
func browserAddress(d *message.Directory, n message.Node, self message.NodeID, requestHost string) string {
	host, port, err := net.SplitHostPort(n.HTTP)
	if err != nil {
		return ""
	}

	ip, err := netip.ParseAddr(host)
	isWildcard := host == "" || (err == nil && ip.IsUnspecified())
	if isWildcard || (isLoopback(host) && isLoopback(requestHost)) {
		host = requestHost
		if own := d.Node(self); own != nil && own.Host != n.Host { // n runs on another machine
			host = n.Host
		}
	}
	return net.JoinHostPort(host, port)
}

// hostname is a Host header without its port.
func hostname(host string) string { return (&url.URL{Host: host}).Hostname() }

// isLoopback reports whether a name is localhost or a loopback address.
func isLoopback(name string) bool {
	ip, err := netip.ParseAddr(name)
	return strings.EqualFold(name, "localhost") || (err == nil && ip.IsLoopback())
}
