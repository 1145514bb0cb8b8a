package testcluster

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// API is a cluster whose nodes also serve HTTP.
type API struct {
	*Cluster
	client *http.Client
}

// NewAPI is like New for a cluster that serves HTTP.
func NewAPI(t testing.TB, nodes int, options ...Option) *API {
	t.Helper()
	slow.Skip(t)
	return Start(t, Config{Nodes: nodes, Options: options, HTTP: true}).API()
}

// API adds the methods for HTTP to a cluster that was started with Config.HTTP.
func (c *Cluster) API() *API { return &API{c, c.HTTPClient()} }

// HTTPClient returns a client that reaches the cluster's network. Its idle connections close when the test ends.
func (c *Cluster) HTTPClient() *http.Client {
	transport := &http.Transport{DisableCompression: true}
	if c.Network != nil {
		transport.DialContext = c.Clients.DialContext
	}
	c.T.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// Send makes one request to a node. The request is written as "METHOD PATH BODY", and each header as "Name: value". A path
// without a query gets a timeout of 30 s. Any goroutine may call Send: if there is no response, it fails the test and returns
// status 599.
func (a *API) Send(id int, request string, headers ...string) *httptest.ResponseRecorder {
	a.T.Helper()
	w := httptest.NewRecorder()
	if err := a.send(w, message.NodeID(id), request, headers); err != nil {
		a.T.Errorf("%.100s: %v", request, err)
		w.Code = 599
	}
	return w
}

func (a *API) send(w *httptest.ResponseRecorder, id message.NodeID, request string, headers []string) error {
	parts := append(strings.SplitN(request, " ", 3), "") // the body is optional
	method := parts[0]
	path := parts[1]
	body := parts[2]
	if !strings.Contains(path, "?") {
		path += "?timeout=30s"
	}
	r, err := http.NewRequest(method, "http://"+a.Nodes[id].Status().HTTP+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}

	response, err := a.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	_, err = io.Copy(w.Body, response.Body)
	return err
}

// Do sends requests to node 0, ends the test t unless all succeed, and returns the body of the last response.
func (a *API) Do(t testing.TB, requests ...string) (body string) {
	t.Helper()
	for _, request := range requests {
		w := a.Send(0, request)
		body = w.Body.String()
		if w.Code >= http.StatusMultipleChoices {
			t.Fatalf("%.100s: %d %s", request, w.Code, body)
		}
	}
	return body
}
