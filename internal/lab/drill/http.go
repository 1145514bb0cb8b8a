package drill

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// HTTPNode is where a node serves HTTP.
type HTTPNode struct {
	ID  message.NodeID
	URL string // without a path
}

// HTTPAccess says how to reach a cluster over HTTP.
type HTTPAccess struct {
	Nodes  func(ctx context.Context) ([]HTTPNode, error) // the current members, dead or alive
	TLS    *tls.Config                                   // nil for plain HTTP
	Token  string                                        // empty if none is needed or known
	Routes []string                                      // the patterns by which requests are counted, such as "PUT /v1/names/{name}"
}

var (
	errNoAccess = errors.New("cannot access the HTTP API")
	errNoToken  = errors.New("the nodes require a token without scopes; " +
		"use `dmalloc drill` or the shell of `dmalloc up`, which read one from --token-file")
)

// idleConnections is how many connections to a node the workloads keep open, besides those of the probes.
const idleConnections = 16

// httpAPI is the drill's connection to the HTTP API of all nodes.
type httpAPI struct {
	access    HTTPAccess
	timeout   time.Duration
	transport *http.Transport
	nodes     atomic.Pointer[[]HTTPNode] // the last known members; refresh replaces the list
}

// dialHTTP connects to the HTTP API. It returns errNoAccess if this process cannot use the API, which is not the cluster's fault.
func (r *run) dialHTTP(ctx context.Context) (*httpAPI, error) {
	if r.cluster.HTTP == nil {
		return nil, errNoAccess
	}

	h := &httpAPI{
		access:  *r.cluster.HTTP,
		timeout: r.cfg.Timeout,
		transport: &http.Transport{
			TLSClientConfig:     r.cluster.HTTP.TLS,
			MaxIdleConnsPerHost: r.cfg.Companies + idleConnections,
		},
	}
	r.closers = append(r.closers, h.transport.CloseIdleConnections)
	err := h.refresh(ctx)
	if err != nil {
		return nil, err
	}

	// The API is usable if at least one node accepts a request.
	for _, url := range h.urls() {
		err = h.send(ctx, http.MethodGet, url+"/v1", "")
		if err == nil {
			return h, nil
		}
	}
	return nil, fmt.Errorf("%w: %w", errNoAccess, err)
}

// refresh updates the nodes' addresses. After an error, the last known ones stay in use.
func (h *httpAPI) refresh(ctx context.Context) error {
	nodes, err := within(ctx, h.timeout, h.access.Nodes)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		return fmt.Errorf("%w: no node has an HTTP address that this machine can reach", errNoAccess)
	}
	h.nodes.Store(&nodes)
	return nil
}

func (h *httpAPI) urls() (all []string) {
	for _, n := range *h.nodes.Load() {
		all = append(all, n.URL)
	}
	return all
}

// RoundTrip sends a request with the token. If the node rejects the token, RoundTrip returns an error, as if the node were
// unreachable. That is not a failure of the cluster: a node that joined by itself may have been given other tokens.
func (h *httpAPI) RoundTrip(q *http.Request) (*http.Response, error) {
	if h.access.Token != "" {
		q = q.Clone(q.Context())
		q.Header.Set("Authorization", "Bearer "+h.access.Token)
	}
	a, err := h.transport.RoundTrip(q)
	if err == nil && a.StatusCode == http.StatusUnauthorized {
		a.Body.Close()
		return nil, errNoToken
	}
	return a, err
}

// send makes one attempt, and returns an error unless its status is 200.
func (h *httpAPI) send(ctx context.Context, method, url, body string) error {
	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}

	a, err := h.RoundTrip(q)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	_, _ = io.Copy(io.Discard, a.Body) // only so that the connection can be reused

	switch a.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusForbidden: // the token has too few rights
		return errNoToken
	}
	return fmt.Errorf("%s %s returned %s", method, url, a.Status)
}
