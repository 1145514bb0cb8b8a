package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/launcher"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

// A client connects to a node's message address. Users often give the node's HTTP address instead, so the functions in this file
// accept both: they ask an HTTP server for the message address of its node, and then connect to that.

const (
	lookupTimeout = 2 * time.Second // time limit for asking a node over HTTP for its message address
	maxLookupSize = 4 << 20         // limit of the reply, in bytes
)

// connect connects to a cluster through any of its nodes.
func connect(ctx context.Context, address string, opts client.Options) (*client.Conn, error) {
	c, _, err := connectAny(ctx, address, opts)
	return c, err
}

// connectAny connects to the first node in a list that answers, and returns that node's message address.
func connectAny(ctx context.Context, list string, opts client.Options) (c *client.Conn, at string, err error) {
	addresses, err := seeds.Split(list)
	if err != nil {
		return nil, "", err
	}

	// seeds.First closes the connections that lose the race, so its results must be io.Closers.
	type found struct {
		io.Closer
		conn *client.Conn
		at   string
	}
	first, err := seeds.First(ctx, addresses, func(ctx context.Context, address string) (f found, err error) {
		f.conn, f.at, err = connectOne(ctx, address, opts)
		f.Closer = f.conn
		return f, err
	})
	if err != nil || len(addresses) == 1 {
		return first.conn, first.at, err
	}

	// Dial again with the whole list, so that the client can fall back on the other nodes later. The node that has answered comes
	// first. URLs are left out, because the client itself accepts only message addresses.
	all := []string{first.at}
	for _, address := range addresses {
		if !strings.Contains(address, "://") && len(all) < message.MaxNodes {
			all = append(all, withDefaultPort(address))
		}
	}
	c, err = client.DialWith(ctx, strings.Join(all, ","), opts)
	if err != nil { // on a slow network, the time may have run out; the first connection still works
		return first.conn, first.at, nil
	}
	_ = first.Close()
	return c, first.at, nil
}

// withDefaultPort adds the default port to an address that has none. An address that ends in a colon is returned unchanged.
func withDefaultPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil && !strings.HasSuffix(address, ":") {
		return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(launcher.DefaultPort))
	}
	return address
}

// connectOne connects to one node, and returns its message address in at. It also accepts the node's HTTP address, and then asks
// the node for its message address.
func connectOne(ctx context.Context, address string, opts client.Options) (c *client.Conn, at string, err error) {
	if strings.Contains(address, "://") {
		return connectByURL(ctx, address, opts)
	}

	address = withDefaultPort(address)
	c, dialErr := client.DialWith(ctx, address, opts)
	if dialErr == nil || needsToken(dialErr) || message.CodeOf(dialErr) == message.Unsupported { // a node has answered
		return c, address, dialErr
	}

	// The address may be that of the node's HTTP server.
	scheme := "http"
	if opts.Certs != nil {
		scheme = "https"
	}
	at, err = messageAddressOf(ctx, scheme, address, opts)
	switch {
	case message.CodeOf(err) == message.InvalidArgument:
		// InvalidArgument means that an HTTP server has answered, but has not revealed a message address. If the server is a
		// node's, it may have named the message port when it refused the first dial.
		if port, ok := transport.MessagePortIn(dialErr); ok {
			err = message.Errorf(message.InvalidArgument, "%v; this node's message port is %s", err, port)
		}
		return nil, "", err
	case refusedUser(err):
		return nil, "", err
	case err != nil: // it does not work as an HTTP address either, so the first error is the relevant one
		return nil, "", dialErr
	}

	c, err = dialAdvertised(ctx, scheme, address, at, opts)
	return c, at, err
}

// connectByURL connects to the node whose HTTP server has this URL, and returns the node's message address.
func connectByURL(ctx context.Context, address string, opts client.Options) (c *client.Conn, at string, err error) {
	u, err := url.Parse(address)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" {
		return nil, "", message.Errorf(message.InvalidArgument,
			"invalid node address %s: expected HOST:PORT, such as 127.0.0.1:%d; run `nodes` to list the addresses",
			message.Quote(address), launcher.DefaultPort)
	}

	at, err = messageAddressOf(ctx, u.Scheme, u.Host, opts)
	if err != nil {
		return nil, at, err
	}
	c, err = dialAdvertised(ctx, u.Scheme, u.Host, at, opts)
	return c, at, err
}

// forwardHint is for a user who has forwarded only a node's HTTP port.
const forwardHint = "behind a port forward or a load balancer, forward a node's message port and connect to that"

// dialAdvertised connects to the message address at, which the HTTP server at host has named. Behind a port forward, that address
// may lead nowhere, or to a different cluster on the caller's own machine. dialAdvertised therefore checks that the HTTP server
// and the node that answers belong to the same cluster.
func dialAdvertised(ctx context.Context, scheme, host, at string, opts client.Options) (*client.Conn, error) {
	// Ask the HTTP server for the ID of its cluster, while connecting. The reply of /v1/origins, which lists the nodes' URLs for
	// web pages, includes that ID.
	var wanted struct{ Cluster string }
	lookedUp := make(chan error, 1)
	go func() { lookedUp <- lookUp(ctx, scheme, host, "/v1/origins", opts, &wanted) }()
	c, err := client.DialWith(ctx, at, opts)
	lookupErr := <-lookedUp

	if lookupErr != nil && err == nil {
		_ = c.Close()
		return nil, lookupErr
	}
	if message.CodeOf(err) == message.Unavailable {
		return nil, message.Errorf(message.Unavailable,
			"%s is an HTTP address, and the message address that it names does not work from here (%v); %s",
			host, err, forwardHint)
	}
	if err != nil {
		return nil, err
	}

	// If the server has named no cluster, there is nothing to compare, and the connection is accepted.
	d, _ := c.Directory(ctx) // on failure, d is the one from connecting
	if wanted.Cluster != "" && d.Settings.Cluster != wanted.Cluster {
		_ = c.Close()
		return nil, message.Errorf(message.Unavailable,
			"%s is an HTTP address, and the message address that it names, %s, leads to another cluster from here; %s",
			host, at, forwardHint)
	}
	return c, nil
}

// messageAddressOf asks the HTTP server at host, which is a HOST:PORT, for the message address of its node. It fails with
// InvalidArgument if an HTTP server answers but gives no such address, and with Unavailable if no HTTP server answers.
//
// The server lists all nodes, and the one whose HTTP address is host is the answer. If the user has written the host differently,
// for example as a name, none matches exactly. Any node with the same HTTP port will then do, preferably a live one.
func messageAddressOf(ctx context.Context, scheme, host string, opts client.Options) (at string, err error) {
	var reply struct{ Nodes []client.Node }
	if err := lookUp(ctx, scheme, host, "/v1/nodes", opts, &reply); err != nil {
		return "", err
	}

	_, port, _ := net.SplitHostPort(host)
	for _, n := range reply.Nodes {
		_, nodePort, err := net.SplitHostPort(n.HTTP)
		if err != nil || nodePort != port || n.Address == "" {
			continue
		}
		if n.HTTP == host {
			return n.Address, nil
		}
		if at == "" || n.State == "alive" {
			at = n.Address
		}
	}
	if at == "" {
		return "", message.Errorf(message.InvalidArgument,
			"%s is an HTTP address; use the node's message address instead, such as 127.0.0.1:%d (`nodes` lists both addresses); %s",
			host, launcher.DefaultPort, forwardHint)
	}
	return at, nil
}

// lookUp sends a GET request to a node, and decodes the JSON response into reply. If the server answers with a status that is not
// handled below, such as 404, or with something other than JSON, lookUp leaves reply empty and returns no error.
func lookUp(ctx context.Context, scheme, host, path string, opts client.Options, reply any) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	web := &http.Transport{}
	defer web.CloseIdleConnections()
	if opts.Certs != nil {
		web.TLSClientConfig = opts.Certs.Client()
	}

	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+host+path, nil)
	if err != nil {
		return message.Errorf(message.Unavailable, "%v", err)
	}
	if opts.Token != "" {
		r.Header.Set("Authorization", "Bearer "+opts.Token)
	}
	resp, err := web.RoundTrip(r) // do not follow redirects: contact only the given address
	if err != nil {
		return message.Errorf(message.Unavailable, "cannot reach a node at %s://%s: %v", scheme, host, err)
	}
	defer resp.Body.Close()

	if resp.StatusCode == http.StatusForbidden {
		var body struct{ Error struct{ Message string } }
		_ = json.NewDecoder(io.LimitReader(resp.Body, maxLookupSize)).Decode(&body) // the server need not be a node
		if refusal := auth.OwnerRefusal(body.Error.Message); refusal != nil {
			return fmt.Errorf("the node at %s refused the request: %w", host, refusal)
		}
	}

	tokenTooWeak := resp.StatusCode == http.StatusForbidden && opts.Token != ""
	switch {
	case resp.StatusCode == http.StatusMisdirectedRequest: // a message port answers every HTTP request with this status
		return message.Errorf(message.Unavailable, "%s is a node's message address; write it without %s://", host, scheme)
	case resp.StatusCode == http.StatusUnauthorized || tokenTooWeak:
		return message.Errorf(message.InvalidArgument,
			"%s is an HTTP address that requires a token without scopes; set %s to such a token, or use the node's message address, such as 127.0.0.1:%d (`nodes` lists both addresses)",
			host, tokenVariable, launcher.DefaultPort)
	case resp.StatusCode == http.StatusOK:
		_ = json.NewDecoder(io.LimitReader(resp.Body, maxLookupSize)).Decode(reply) // the server need not be a node
	}
	return nil
}
