package integration_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func TestHTTPBadNames(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		s.do("m 10 as config")
		before := s.do("t")
		s.refuses([]httpBadRequest{
			{"POST", "/v1/malloc", `{"size":10,"name":"config"}`, 409, "taken", "config"},
			{"POST", "/v1/malloc", `{"size":10,"name":"4k"}`, 400, "invalid_argument", "letters"},
			{"POST", "/v1/malloc", `{"size":10,"name":5}`, 400, "invalid_argument", "name"},
			{"POST", "/v1/malloc", `{"size":10,"acks":"one"}`, 400, "invalid_argument", "majority or all"},
			{"GET", "/v1/memory/nobody", "", 400, "invalid_argument", "nobody"},
			{"GET", "/v1/memory/0xnobody", "", 400, "invalid_argument", "0xnobody"},
			{"DELETE", "/v1/names/nobody", "", 404, "not_allocated", "nobody"},
			{"PUT", "/v1/names/net", `{"address":"0x500000001000"}`, 400, "invalid_argument", "net"},
		})
		if after := s.do("t"); after != before {
			t.Errorf("an allocation that could not be named has stayed:\n%s", after)
		}
	})
}

// A key identifies one request. A repetition is applied once, and another request with the same key is a different one.
func TestHTTPIdempotencyKey(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		malloc := func(key, body string) string {
			return s.ask("POST", "/v1/malloc", body, "Idempotency-Key: "+key).Body.String()
		}
		a, table := malloc("k1", `{"size":10}`), s.do("t")
		if again := malloc("k1", `{ "size": 10 }`); again != a || s.do("t") != table {
			t.Errorf("the repetition answers %s after %s; the heap has\n%s", again, a, s.do("t"))
		}
		if other := malloc("k2", `{"size":10}`); other == a {
			t.Errorf("another key got %s", other)
		}
		if other := malloc("k1", `{"size":20}`); other == a || !strings.Contains(other, `"size":20`) {
			t.Errorf("another size got %s", other)
		}
	})
}

func TestHTTPLeasedElsewhere(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		l.do("lead all 0")
		const lease = `{"address":"` + httpFirst + `","mode":"r"}`
		if w := s.ask("POST", "/v1/leases", lease); w.Code != http.StatusCreated || w.Header().Get("Location") != "/v1/leases/"+httpFirst {
			t.Errorf("%d %v", w.Code, w.Header())
		}
		for _, request := range [][2]string{{"POST", "/v1/leases"}, {"DELETE", "/v1/leases/" + httpFirst}, {"POST", "/v1/sync"}} {
			w := s.ask(request[0], request[1], lease, "Idempotency-Key: k")
			if code, text := httpRefusal(t, w); w.Code != 400 || code != "invalid_argument" || !strings.Contains(text, "does not store keys") {
				t.Errorf("%v: %d %s", request, w.Code, text)
			}
		}
		testcluster.Must[message.Lease](t)(l.Nodes[1].Heap().Lease(t.Context(), message.HeapBase+message.PageSize, "w", 0))
		l.do("pause 1")
		s.refuses([]httpBadRequest{{"POST", "/v1/leases?timeout=1s", lease, 409, "leased", "node 1"}})
		l.do("resume 1")
	})
}

// A request for a receipt is heard, or refused before anything is done: WEB8.
func TestHTTPReceiptsAskedFor(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		for _, x := range []struct {
			method, path, body, header string
			status                     int
		}{
			{"POST", "/v1/malloc", `{"size":100}`, "Receipt: yes", 201},
			{"POST", "/v1/malloc", `{"size":100}`, "Receipt: YES", 201},
			{"POST", "/v1/malloc", `{"size":100}`, "Receipt: 1", 400},
			{"PUT", "/v1/tables/t/a", `1`, "Receipt: yes", 200},
			{"POST", "/write", `{"addr":1,"value":"x"}`, "Receipt: yes", 400},
			{"GET", "/v1/allocations", "", "Receipt: yes", 400},
			{"GET", "/v1/receipts/1-0-99", "", "Accept: */*", 404},
			{"GET", "/v1/receipts/last", "", "Accept: */*", 400},
		} {
			if w := s.ask(x.method, x.path, x.body, x.header); w.Code != x.status {
				t.Errorf("%s %s with %s: %d %s", x.method, x.path, x.header, w.Code, w.Body)
			}
		}
	})
}

// Pages of any size, one after another, are the whole list, filtered and in order.
func TestHTTPPagesMakeTheList(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 1, testcluster.Companies(3))
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		for size := range 40 {
			l.do(fmt.Sprint("m ", 1+size*230))
		}
		all := testcluster.Must[[]message.Allocation](t)(l.conn.Table(t.Context(), 0, 1000))
		for company := range message.CompanyID(4) { // 0 means no filter
			for limit := 1; limit <= 12; limit++ {
				var got, want []message.Addr
				for _, x := range all {
					if company == 0 || x.Blocks[0].Company == company {
						want = append(want, x.Address)
					}
				}
				path := strings.TrimSuffix(fmt.Sprintf("/v1/allocations?limit=%d&company=%d", limit, company), "&company=0")
				for from := ""; ; {
					var p struct {
						Allocations []message.Allocation
						Next        *message.Addr
					}
					s.get(path+from, &p)
					for _, x := range p.Allocations {
						got = append(got, x.Address)
					}
					if p.Next == nil {
						break
					}
					from = "&from=" + p.Next.String()
				}
				if !slices.Equal(got, want) || len(want) == 0 {
					t.Fatalf("%s: the pages have %v; want %v", path, got, want)
				}
			}
		}
	})
}

// The same holds for registers. The largest page has no room for the extra row that shows whether another page follows.
func TestHTTPPagesMakeTheRegisters(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		address := func(i uint64) uint64 { return 3*i - 3*1000 + 2 } // 1,000 up to the largest number, then 1,001 small ones
		shellFillRegisters(t, s.conn.Heap, 2001, address)
		var all []uint64
		for i := range uint64(2001) {
			all = append(all, address((i+1000)%2001))
		}
		for _, c := range []struct{ skip, limit, pages int }{{0, 1000, 3}, {1001, 1000, 1}, {1990, 1, 11}, {1990, 2, 6}, {980, 7, 146}} {
			var got []uint64
			pages := 0
			for from := &all[c.skip]; from != nil; pages++ {
				var p struct {
					Registers []struct{ Addr uint64 }
					Next      *uint64
				}
				s.get(fmt.Sprintf("/v1/registers?limit=%d&from=%d", c.limit, *from), &p)
				for _, x := range p.Registers {
					got = append(got, x.Addr)
				}
				from = p.Next
			}
			if !slices.Equal(got, all[c.skip:]) || pages != c.pages {
				t.Errorf("%+v: %d registers in %d pages", c, len(got), pages)
			}
		}
	})
}

func TestHTTPReadsOfSnapshots(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		s.do("name "+httpFirst+" config", "w config 5 HELLO", "snap", "w config 5 later")
		s.refuses([]httpBadRequest{

			{"GET", "/v1/snapshots/last/memory/nobody", "", 400, "invalid_argument", "had this name"},
			{"GET", "/v1/snapshots/last/memory/0x500000002000", "", 404, "not_allocated", ""},
			{"GET", "/v1/snapshots/last/memory/config?size=101", "", 400, "out_of_bounds", "100"},
			{"GET", "/v1/snapshots/last/memory/config?size=0", "", 400, "invalid_argument", "1 byte"},
			{"GET", "/v1/snapshots/last/memory/config?size=x", "", 400, "invalid_argument", ""},
			{"GET", "/v1/snapshots/ffffffff/memory/config", "", 404, "missing", "ffffffff"},
			{"POST", "/v1/snapshots/last/restore", `{"yes":true}`, 400, "invalid_argument", "yes"},
			{"PUT", "/v1/snapshots/last/memory/config", "x", 405, "method_not_allowed", ""},
		})
		const path = "/v1/snapshots/last/memory/config"
		for asked, want := range map[string]string{
			"bytes=0-1": "206 HE bytes 0-1/100", "bytes=3-4": "206 LO bytes 3-4/100", "bytes=-2": "206 \x00\x00 bytes 98-99/100",
			"bytes=0-0,2-3": "200 HELLO" + strings.Repeat("\x00", 95) + " ",
		} {
			w := s.ask("GET", path, "", "Range: "+asked)
			if got := fmt.Sprint(w.Code, " ", w.Body, " ", w.Header().Get("Content-Range")); got != want {
				t.Errorf("%s: %q, want %q", asked, got, want)
			}
		}
		if w := s.ask("GET", path, "", "Range: bytes=100-"); w.Code != 416 || w.Header().Get("Content-Range") != "bytes */100" {
			t.Error("behind the end:", w.Code, w.Header())
		}
		if w := s.ask("HEAD", path, ""); w.Code != 200 || w.Body.Len() > 0 || w.Header().Get("Content-Length") != "100" {
			t.Error("HEAD:", w.Code, w.Header(), w.Body)
		}
	})
}

func TestHTTPSnapshotFiles(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		s.do("snap")
		file := s.ask("GET", "/v1/snapshots/last/file", "").Body.String()
		s.do("snap rm last")
		for _, row := range []struct {
			method, path, body, header string
			status                     int
			says                       string
		}{
			{"POST", "/v1/snapshots/file", "", "", 400, "the file is empty"},
			{"POST", "/v1/snapshots/file", file[:len(file)-5], "", 400, "truncated"},
			{"POST", "/v1/snapshots/file", "\x1f\x8b", "", 400, "gzip"},
			{"POST", "/v1/snapshots/file", file, "Content-MD5: 1B2M2Y8AsgTpgAmY7PhCfg==", 400, "the body does not match the checksum"},
			{"GET", "/v1/snapshots/last/file", "", "", 404, "no snapshots exist"},
		} {
			var headers []string
			if row.header != "" {
				headers = append(headers, row.header)
			}
			w := s.ask(row.method, row.path, row.body, headers...)
			if _, says := httpRefusal(t, w); w.Code/100 != row.status/100 || !strings.Contains(says, row.says) {
				t.Errorf("%s %s %.20q: %d %s", row.method, row.path, row.body, w.Code, says)
			}
		}
		if len(s.snapshots()) > 0 {
			t.Fatal("WEB1: a refused file was taken")
		}
		if w := s.ask("POST", "/v1/snapshots/file", file); w.Code != 201 {
			t.Fatal(w.Code, w.Body)
		}
		if w := s.ask("GET", "/v1/snapshots/last/file?since=ffff", ""); w.Code != 404 || w.Header().Get("Content-Disposition") != "" {
			t.Error(w.Code, w.Header(), w.Body)
		}
		if w := s.ask("HEAD", "/v1/snapshots/last/file", ""); w.Code != 200 || w.Body.Len() > 0 || !strings.Contains(w.Header().Get("Content-Disposition"), ".snap") {
			t.Error(w.Code, w.Header(), w.Body)
		}
	})
}
