package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// sentEdit is the body of a PATCH.
type sentEdit struct {
	ID      string `json:"changes_id"`
	Changes []client.DocumentChange
}

// tap stands before a site and notes what is sent to it.
type tap struct {
	address string

	mu      sync.Mutex // guards what follows
	open    bool       // edits get through; streams always do
	edits   []sentEdit
	watched [][]string // the list of the last stream
}

func newTap(to *site) *tap {
	p := &tap{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: to.http})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.Transport = to.HTTPClient().Transport
	p.address = serveHTTP(to.Cluster, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || !p.passes(r, body) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		proxy.ServeHTTP(w, r)
	}))
	return p
}

func (p *tap) passes(r *http.Request, body []byte) bool {
	var said struct {
		sentEdit
		Documents [][]string
	}
	if len(body) > 0 && json.Unmarshal(body, &said) != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r.Method {
	case http.MethodPatch:
		p.edits = append(p.edits, said.sentEdit)
		return p.open
	case http.MethodPost:
		p.watched = said.Documents
	}
	return true
}

// until waits until the tap has seen something. seen is called with p.mu held.
func (p *tap) until(t *testing.T, what string, seen func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	for {
		p.mu.Lock()
		ok, has := seen(), fmt.Sprintf("the edits %+v and the list %q", p.edits, p.watched)
		p.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("waited for %s, and saw %s", what, has)
		}
	}
}

// The pager remote needs a url. It repeats an unanswered edit unchanged and keeps later ones back, rebases them on what the other side
// tells, and resumes with a list of what it has.
func TestRemoteOnTheWire(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		const name = "todo/groceries"
		hq := newSite(t, nil)
		if _, err := hq.Heap().MakeNamespace(t.Context(), "todo", message.Pager{}); err != nil {
			t.Fatal(err)
		}
		hq.add(name, "milk")
		p := newTap(hq)
		s := newSite(t, hq, message.PagerHost{Address: p.address})
		if _, err := s.Heap().MakeNamespace(t.Context(), "todo", message.Pager{Kind: "remote", Options: []byte(`{}`)}); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("without a url: %v", err)
		}
		if _, err := s.Heap().MakeNamespace(t.Context(), "todo", message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://" + p.address})}); err != nil {
			t.Fatal(err)
		}
		s.shows(name, "milk")

		s.add(name, "bread")
		p.until(t, "the first edit", func() bool { return len(p.edits) > 0 })
		s.add(name, "tea")
		hq.add(name, "salt")
		s.shows(name, "milk bread tea salt")
		hq.shows(name, "milk salt")

		p.mu.Lock()
		p.open = true
		p.mu.Unlock()
		hq.shows(name, "milk bread tea salt")
		s.waits("todo", 0)
		p.mu.Lock()
		edits := slices.Clone(p.edits)
		p.mu.Unlock()
		first, last := edits[0].ID, edits[len(edits)-1].ID
		if first == last || edits[1].ID != first {
			t.Fatalf("the first edit was not repeated, or no other one followed: %+v", edits)
		}
		adds := map[string]string{first: "bread", last: "tea"}
		for i, e := range edits {
			if len(e.Changes) != 1 || e.Changes[0].Entry.ID != adds[e.ID] {
				t.Errorf("edit %d is %+v, and should only add %q", i, e, adds[e.ID])
			}
		}

		hq.add(name, "rice")
		s.shows(name, "milk bread tea salt rice")
		d, rev, err := hq.Heap().Document(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		s.stop()
		s.start()
		want := []string{name, client.DocumentHash(d), fmt.Sprint(rev)}
		p.until(t, fmt.Sprintf("a stream that resumes at %q", want), func() bool { return len(p.watched) == 1 && slices.Equal(p.watched[0], want) })
	})
}
