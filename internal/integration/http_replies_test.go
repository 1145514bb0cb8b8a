package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// longReads stores long data, and returns a request for each way to read it. Each response contains the text that is returned too.
func longReads(t *testing.T, a *testcluster.API) (requests []string, text string) {
	text = strings.Repeat("x", 900_000)
	value := strconv.Quote(text)
	a.Do(t,
		`PUT /v1/tables/photos {"keys":"text","type":"text"}`,
		"PUT /v1/tables/photos/long "+value,
		`PUT /v1/tables/photos/short "short"`,
		"PUT /v1/namespaces/stored {}",
		`PUT /v1/documents/stored/d {"entries":[{"text":`+value+`}]}`,
		`PUT /v1/namespaces/live {"pager":"live"}`,
		`PUT /v1/documents/live/d {"entries":[{"text":`+value+`}]}`,
		`POST /write {"addr":1,"value":`+value+`}`,
		`POST /write {"addr":2,"value":"short"}`,
	)
	return []string{
		"GET /v1/tables/photos/long?timeout=30s",
		"GET /v1/tables/photos?values=true&timeout=30s",
		`POST /v1/batch/get?timeout=30s {"table":"photos","gets":[{"key":"short"},{"key":"long"}]}`,
		"GET /v1/documents/stored/d?timeout=30s",
		"GET /v1/documents/live/d?timeout=30s",
		"GET /read/1?timeout=30s",
	}, text
}

// useUpAdvances makes a node's HTTP server behave as if other long reads were in flight.
func useUpAdvances(a *testcluster.API, id message.NodeID) {
	testcluster.Field[atomic.Int32](a.Nodes[id], "web", "advances").Add(1000)
}

// bytesReceived returns how many bytes a node has received on its port for messages.
func bytesReceived(t *testing.T, a *testcluster.API, id int) int {
	for line := range strings.Lines(a.Send(id, "GET /metrics").Body.String()) {
		if fields := strings.Fields(line); strings.HasPrefix(line, "dmalloc_transport_bytes_in_total") {
			return int(ok(strconv.ParseFloat(fields[len(fields)-1], 64))(t))
		}
	}
	t.Fatal("the metric for received bytes is missing")
	return 0
}

// blockTransfers makes stalled uploads hold all of a node's memory for transfers. They are evicted after two seconds of virtual time.
func blockTransfers(t *testing.T, a *testcluster.API, id message.NodeID, block message.Addr) (release func()) {
	url := fmt.Sprintf("http://%s/v1/memory/%s", a.Nodes[id].Status().HTTP, block)
	ctx, cancel := context.WithCancel(t.Context())
	var uploads sync.WaitGroup
	for range 8 {
		rest, sender := io.Pipe()
		context.AfterFunc(ctx, func() { sender.Close() })
		body := io.MultiReader(bytes.NewReader(make([]byte, message.MaxAtomic/2)), rest)
		request := ok(http.NewRequestWithContext(ctx, http.MethodPut, url, body))(t)
		request.ContentLength = message.MaxAtomic
		uploads.Go(func() {
			if response, err := a.HTTPClient().Do(request); err == nil {
				response.Body.Close()
			}
		})
		time.Sleep(20 * time.Millisecond) // until the node has received the first half
	}
	return func() {
		cancel()
		uploads.Wait()
	}
}

// REPLYBUDGET1. While a node has no memory for long replies, it fetches none, however many readers wait. Short reads pass.
func TestLongRepliesWaitForMemory(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 4, testcluster.Companies(1))
		requests, text := longReads(t, a)
		block := ok(a.Heap().Malloc(t.Context(), message.MaxAtomic))(t).Address
		owners := ok(a.Heap().Directory(t.Context()))(t).Company(1).OwnerNodes()
		outside := int(0 + 1 + 2 + 3 - owners[0] - owners[1] - owners[2]) // it must fetch all data of the company

		useUpAdvances(a, message.NodeID(outside))
		for _, request := range requests {
			release := blockTransfers(t, a, message.NodeID(outside), block)
			before := bytesReceived(t, a, outside)
			var readers sync.WaitGroup
			for range 12 {
				readers.Go(func() {
					if w := a.Send(outside, request); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), text) {
						t.Errorf("%s: %d %.200s; want the whole value", request, w.Code, w.Body)
					}
				})
			}

			time.Sleep(500 * time.Millisecond)
			for _, short := range []string{"GET /v1/tables/photos/short?timeout=100ms", "GET /read/2?timeout=100ms"} {
				if w := a.Send(outside, short); w.Code != http.StatusOK {
					t.Errorf("%s beside %s: %d %s", short, request, w.Code, w.Body)
				}
			}
			if got := bytesReceived(t, a, outside) - before; got >= len(text) {
				t.Errorf("%s: the node has fetched %d bytes without memory for them", request, got)
			}
			release()
			readers.Wait()
		}
	})
}

func TestLongRepliesAreRefusedWithoutMemory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3)
		requests, _ := longReads(t, a)
		block := ok(a.Heap().Malloc(t.Context(), message.MaxAtomic))(t).Address
		defer blockTransfers(t, a, 0, block)()

		for _, request := range append(requests, "GET /registers/1?timeout=30s") {
			w := a.Send(0, strings.Replace(request, "timeout=30s", "timeout=100ms", 1))
			if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "for large transfers") {
				t.Errorf("%s: %d %.200s; want 503 for lack of memory", request, w.Code, w.Body)
			}
		}
	})
}
