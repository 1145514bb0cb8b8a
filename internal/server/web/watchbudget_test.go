package web

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// manyDocuments returns as many documents as one stream may watch.
func manyDocuments(prefix int) []client.Seen {
	seen := make([]client.Seen, client.MaxWatched)
	for i := range seen {
		seen[i].Name = fmt.Sprintf("todo/%d-%0100d", prefix, i)
	}
	return seen
}

func openStream(t *testing.T, p *pipes, seen []client.Seen) (net.Conn, *http.Response) {
	t.Helper()
	var names []string
	for _, s := range seen {
		names = append(names, s.Name)
	}
	body := message.JSON(map[string]any{"documents": names})
	c := p.dial()
	go fmt.Fprintf(c, "POST /v1/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	a, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	return c, a
}

func TestWatchedDocumentsAreBounded(t *testing.T) {
	slow.Skip(t)
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		status := func(prefix int) (net.Conn, int, string) {
			c, a := openStream(t, p, manyDocuments(prefix))
			t.Cleanup(func() { c.Close() })
			if a.StatusCode == http.StatusOK {
				return c, a.StatusCode, ""
			}
			text, _ := io.ReadAll(a.Body)
			return c, a.StatusCode, string(text)
		}
		var last net.Conn
		for i := range 3 {
			var code int
			if last, code, _ = status(i); code != http.StatusOK {
				t.Fatalf("stream %d: %d", i, code)
			}
		}
		if _, code, text := status(3); code != http.StatusServiceUnavailable || !strings.Contains(text, "cannot watch 10000 more documents") {
			t.Fatalf("past the limit: %d %s", code, text)
		}
		if _, code, text := status(0); code != http.StatusOK {
			t.Errorf("documents that are watched already: %d %s", code, text)
		}
		last.Close()
		synctest.Wait()
		h.last(t, 3).send(anEvent(client.DocumentWhole, 1)) // the stream notices that its reader has left
		synctest.Wait()
		if _, code, text := status(3); code != http.StatusOK {
			t.Errorf("after a stream has ended: %d %s", code, text)
		}
	})
}

func TestWatchBudgetLeavesRoomForOthers(t *testing.T) {
	slow.Skip(t)
	b, greedy, other := newWatchBudget(), identity{token: &credential{}}, identity{token: &credential{}}
	var releases []func()
	for i := 0; ; i++ {
		release, err := b.subscribe(greedy, manyDocuments(i)[:1000])
		if err != nil {
			break
		}
		releases = append(releases, release)
	}
	// Half of these are shared with the greedy caller, and each is listed twice.
	seen := append(manyDocuments(0)[:2000:2000], manyDocuments(0)[:2000]...)
	release, err := b.subscribe(other, seen)
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		release()
	}
	if used := b.documents.pool.inUse(); used < 2000*documentCost+4000*subscriptionCost {
		t.Errorf("the documents that are still watched are charged %d bytes", used)
	}
	if release(); b.documents.pool.inUse() != 0 || len(b.documents.held) != 0 {
		t.Errorf("%d bytes and %d documents remain", b.documents.pool.inUse(), len(b.documents.held))
	}
}

// Streams that do not read cannot make a node hold a large event each. The one that finds no room is ended, and its client reconnects.
func TestStalledStreamsHoldBoundedEvents(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		const size = 2 << 20
		const fit = maxEventBytes/(2*size) - 1 // each event is a little larger than size
		e := anEvent(client.DocumentWhole, 1)
		e.Document = &client.Document{ID: "a", Entries: []client.DocumentEntry{{ID: "x", Body: json.RawMessage(`{"t":"` + strings.Repeat("x", size) + `"}`)}}}
		for i := range fit + 1 {
			c, a := openStream(t, p, []client.Seen{{Name: "todo/a"}})
			defer c.Close()
			h.last(t, i+1).send(e)
			if synctest.Wait(); i < fit {
				continue
			}
			if text, _ := io.ReadAll(io.LimitReader(a.Body, 1000)); !strings.Contains(string(text), ": busy") {
				t.Fatalf("the last stream got %.200q", text)
			}
			<-h.last(t, i+1).closed
		}
	})
}
