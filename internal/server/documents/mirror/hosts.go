package mirror

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// ParseHost parses and validates HOST:PORT.
func ParseHost(address string) (message.PagerHost, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" || strings.ContainsAny(host, "/@*") {
		return message.PagerHost{}, message.Errorf(message.InvalidArgument,
			"invalid host %s: expected HOST:PORT, such as hq.example:8000", message.Quote(address))
	}
	return message.PagerHost{Address: strings.ToLower(address)}, nil
}

// CheckAllowed returns an error unless the allowlist hosts permits a node to serve the pager p.
func CheckAllowed(p *message.Pager, hosts []message.PagerHost) error {
	if p == nil || p.Kind != "remote" {
		return nil
	}
	_, nodes, err := client.ParseRemote(p.Options)
	if err != nil {
		return err
	}
	_, err = tokensOf(nodes, hosts)
	return err
}

// tokensOf checks that all addresses are on the allowlist, and returns the token of each, which may be empty.
func tokensOf(nodes []*url.URL, hosts []message.PagerHost) (map[string]string, error) {
	tokens := map[string]string{}
	for _, u := range nodes {
		address := addressOf(u)
		i := slices.IndexFunc(hosts, func(h message.PagerHost) bool { return h.Address == address })
		if i < 0 {
			return nil, message.Errorf(message.Forbidden,
				"%s is not an allowed pager host; start the cluster with --pager-hosts %s", address, address)
		}
		tokens[address] = hosts[i].Token
	}
	return tokens, nil
}

// addressOf returns a URL's HOST:PORT in lower case, as the allowlist has it.
func addressOf(u *url.URL) string {
	port := u.Port()
	if port == "" {
		port = "80"
		if u.Scheme == "https" {
			port = "443"
		}
	}
	return strings.ToLower(net.JoinHostPort(u.Hostname(), port))
}

// Dialer connects to HOST:PORT.
type Dialer = func(ctx context.Context, address string) (net.Conn, error)

// withTokens adds to each request the token of the host that it goes to (MIRROR5).
type withTokens struct {
	*http.Transport
	tokens map[string]string // by address
}

func (t withTokens) RoundTrip(r *http.Request) (*http.Response, error) {
	if token := t.tokens[addressOf(r.URL)]; token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return t.Transport.RoundTrip(r)
}

// restrictedClient returns an HTTP client that connects only to the addresses in tokens, and follows no redirect (MIRROR3).
func restrictedClient(tokens map[string]string, connect Dialer) *http.Client {
	t := &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if _, allowed := tokens[strings.ToLower(address)]; !allowed {
				return nil, message.Errorf(message.Forbidden, "%s is not one of this namespace's hosts", address)
			}
			if connect != nil {
				return connect(ctx, address)
			}
			return dial(ctx, network, address)
		},
		TLSHandshakeTimeout:    10 * time.Second,
		ResponseHeaderTimeout:  15 * time.Second,
		IdleConnTimeout:        time.Minute,
		MaxResponseHeaderBytes: 64 << 10,
		ForceAttemptHTTP2:      true,
	}
	return &http.Client{
		Transport:     withTokens{t, tokens},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// dial resolves a host name once, and connects to a resulting address that rejectLocalAddress allows.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	d := &net.Dialer{Timeout: 5 * time.Second}
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" { // the operator allowed this address explicitly
		return d.DialContext(ctx, network, address)
	}

	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var failed error
	for _, ip := range all {
		failed = rejectLocalAddress(host, ip)
		if failed != nil {
			continue
		}
		c, err := d.DialContext(ctx, network, net.JoinHostPort(ip.String(), port))
		if err == nil {
			return c, nil
		}
		failed = err
	}
	return nil, failed
}

// rejectLocalAddress guards against DNS rebinding. If an allowed name resolves to an address of this machine or its link, the
// name has presumably been changed since it was allowed.
func rejectLocalAddress(host string, ip netip.Addr) error {
	ip = ip.Unmap()
	if ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip.IsMulticast() || ip.IsUnspecified() {
		return message.Errorf(message.Forbidden,
			"%s resolves to %s, which is a loopback, link-local, multicast or unspecified address; if that is intended, use the IP address instead of the name",
			host, ip)
	}
	return nil
}
