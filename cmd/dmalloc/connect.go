package main

import (
	"context"
	"encoding/json"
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
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

const (
	lookupTimeout = 2 * time.Second // time limit for asking a node over HTTP for its message address
	maxAnswer     = 4 << 20         // bytes in that reply
)

// connect connects to a cluster through any of its nodes.
func connect(ctx context.Context, address string, own client.Options) (*client.Conn, error) {
	c, _, err := find(ctx, address, own)
	return c, err
}

// find connects to the first node in a list that answers, and returns that node's message address.
func find(ctx context.Context, list string, own client.Options) (c *client.Conn, at string, err error) {
	addresses, err := seeds.Split(list)
	if err != nil {
		return nil, "", err
	}
	type found struct {
		io.Closer
		conn *client.Conn
		at   string
	}
	first, err := seeds.First(ctx, addresses, func(ctx context.Context, address string) (f found, err error) {
		f.conn, f.at, err = findOne(ctx, address, own)
		f.Closer = f.conn
		return f, err
	})
	if err != nil || len(addresses) == 1 {
		return first.conn, first.at, err
	}
	// Dial again with the whole list, so that the client can fall back on it later.
	all := []string{first.at}
	for _, address := range addresses {
		if !strings.Contains(address, "://") && len(all) < message.MaxNodes {
			all = append(all, withDefaultPort(address))
		}
	}
	if c, err = client.DialWith(ctx, strings.Join(all, ","), own); err != nil { // a distant caller may have run out of time
		return first.conn, first.at, nil
	}
	_ = first.Close()
	return c, first.at, nil
}

// withDefaultPort adds the default port to an address that has none.
func withDefaultPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil && !strings.HasSuffix(address, ":") {
		return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(launcher.DefaultPort))
	}
	return address
}

// findOne connects to one node. It also accepts the node's HTTP address, and then asks the node for its message address.
func findOne(ctx context.Context, address string, own client.Options) (c *client.Conn, at string, err error) {
	if strings.Contains(address, "://") {
		u, err := url.Parse(address)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, "", message.Errorf(message.InvalidArgument, "invalid node address %s: expected HOST:PORT, such as 127.0.0.1:%d; run `nodes` to list the addresses", message.Quote(address), launcher.DefaultPort)
		}
		if at, err = messageAddressOf(ctx, u.Scheme, u.Host, own); err == nil {
			c, err = dialAdvertised(ctx, u.Scheme, u.Host, at, own)
		}
		return c, at, err
	}
	address = withDefaultPort(address)
	if c, err = client.DialWith(ctx, address, own); err == nil || needsToken(err) {
		return c, address, err
	}
	scheme := "http"
	if own.Certs != nil {
		scheme = "https"
	}
	at, bad := messageAddressOf(ctx, scheme, address, own)
	switch {
	case message.CodeOf(bad) == message.InvalidArgument:
		if port, ok := transport.MessagePortIn(err); ok {
			bad = message.Errorf(message.InvalidArgument, "%v; this node's message port is %s", bad, port)
		}
		return nil, "", bad // it is an HTTP server, but did not reveal a message address
	case bad != nil:
		return nil, "", err
	}
	c, err = dialAdvertised(ctx, scheme, address, at, own)
	return c, at, err
}

// forwardHint is for a user who has forwarded only a node's HTTP port.
const forwardHint = "behind a port forward or a load balancer, forward a node's message port and connect to that"

// dialAdvertised connects to the message address at, which the HTTP server at host has named. Behind a port forward, that address
// may lead nowhere, or to a cluster on the caller's own machine.
func dialAdvertised(ctx context.Context, scheme, host, at string, own client.Options) (*client.Conn, error) {
	var wanted struct{ Cluster string }
	looked := make(chan error, 1)
	go func() { looked <- lookUp(ctx, scheme, host, "/v1/origins", own, &wanted) }()
	c, err := client.DialWith(ctx, at, own)
	if bad := <-looked; bad != nil && err == nil {
		_ = c.Close()
		return nil, bad
	}
	if message.CodeOf(err) == message.Unavailable {
		return nil, message.Errorf(message.Unavailable, "%s is an HTTP address, and the message address that it names does not work from here (%v); %s", host, err, forwardHint)
	}
	if err != nil {
		return nil, err
	}
	if d, _ := c.Directory(ctx); wanted.Cluster != "" && d.Settings.Cluster != wanted.Cluster { // on failure, d is the one from connecting
		_ = c.Close()
		return nil, message.Errorf(message.Unavailable, "%s is an HTTP address, and the message address that it names, %s, leads to another cluster from here; %s", host, at, forwardHint)
	}
	return c, nil
}

// messageAddressOf asks a node over HTTP for its message address, or for that of a live node with the same HTTP port.
func messageAddressOf(ctx context.Context, scheme, host string, own client.Options) (at string, err error) {
	var reply struct{ Nodes []client.Node }
	if err := lookUp(ctx, scheme, host, "/v1/nodes", own, &reply); err != nil {
		return "", err
	}
	_, port, _ := net.SplitHostPort(host)
	for _, n := range reply.Nodes {
		switch _, its, err := net.SplitHostPort(n.HTTP); {
		case err != nil || its != port || n.Address == "":
		case n.HTTP == host:
			return n.Address, nil
		case at == "" || n.State == "alive":
			at = n.Address
		}
	}
	if at == "" {
		return "", message.Errorf(message.InvalidArgument, "%s is an HTTP address; use the node's message address instead, such as 127.0.0.1:%d (`nodes` lists both addresses); %s", host, launcher.DefaultPort, forwardHint)
	}
	return at, nil
}

// lookUp decodes a node's response to a GET request. It leaves reply empty if the server has no such route.
func lookUp(ctx context.Context, scheme, host, path string, own client.Options, reply any) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	web := &http.Transport{}
	defer web.CloseIdleConnections()
	if own.Certs != nil {
		web.TLSClientConfig = own.Certs.Client()
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+host+path, nil)
	if err != nil {
		return message.Errorf(message.Unavailable, "%v", err)
	}
	if own.Token != "" {
		r.Header.Set("Authorization", "Bearer "+own.Token)
	}
	a, err := web.RoundTrip(r) // do not follow redirects: contact only the given address
	if err != nil {
		return message.Errorf(message.Unavailable, "cannot reach a node at %s://%s: %v", scheme, host, err)
	}
	defer a.Body.Close()
	if a.StatusCode == http.StatusMisdirectedRequest {
		return message.Errorf(message.Unavailable, "%s is a node's message address; write it without %s://", host, scheme)
	}
	if a.StatusCode == http.StatusUnauthorized || a.StatusCode == http.StatusForbidden && own.Token != "" {
		return message.Errorf(message.InvalidArgument, "%s is an HTTP address that requires a token without scopes; set %s to such a token, or use the node's message address, such as 127.0.0.1:%d (`nodes` lists both addresses)", host, tokenVariable, launcher.DefaultPort)
	}
	if a.StatusCode == http.StatusOK {
		_ = json.NewDecoder(io.LimitReader(a.Body, maxAnswer)).Decode(reply) // the server need not be a node
	}
	return nil
}
