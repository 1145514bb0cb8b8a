package web

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/message"
)

// In this order: a snapshot, what it holds, and its end.
var goodSnapshotRequests = []goodRequest{
	{"listSnapshots", "GET", "/v1/snapshots", "", 200, `{"snapshots":[],"schedule":null}`},
	{"snap", "POST", "/v1/snapshots", `{"note":"before \"it\""}`, 201, `{"id":"…","taken":"2023-11-14T22:13:20Z","note":"before \"it\"","allocations":1,"size":100,"new":7,"companies":1,"waited_ms":4}`},
	{"snap", "POST", "/v1/snapshots", "", 201, `{"id":…"companies":1,"waited_ms":4}`},
	{"scheduleSnapshots", "PUT", "/v1/snapshot-schedule", `{"every_ms":3600000,"keep":24}`, 200, `{"every_ms":3600000,"keep":24}`},
	{"listSnapshots", "GET", "/v1/snapshots", "", 200, `{"snapshots":[{"id":"…","copies":2,"wanted":3,"alone":9},{"id":"…}],"schedule":{"every_ms":3600000,"keep":24}}`},
	{"getSnapshot", "GET", "/v1/snapshots/last", "", 200, `{"id":"…"alone":9}`},
	{"readSnapshot", "GET", "/v1/snapshots/last/memory/config?size=5", "", 200, "HELLO"},
	{"readSnapshot", "GET", "/v1/snapshots/last/memory/0x500000001003", "", 200, "LO" + strings.Repeat("\x00", 95)},
	{"restoreSnapshot", "POST", "/v1/snapshots/last/restore", "", 200, `{"restored":"…","undo":"…","waited_ms":813}`},
	{"dropSnapshot", "DELETE", "/v1/snapshots/last", "", 204, ""},
}

func TestBadSnapshotRequests(t *testing.T) {
	s, heap := newServer(t, nil)
	for _, row := range []badRequest{
		{"GET", "/v1/snapshots/last", "", 404, "missing", "no snapshots exist"},
		{"GET", "/v1/snapshots/81bb", "", 404, "missing", "81bb"},
		{"POST", "/v1/snapshots", `{"note":5}`, 400, "invalid_argument", "note"},
		{"POST", "/v1/snapshots", `{"name":"x"}`, 400, "invalid_argument", "name"},
		{"PUT", "/v1/snapshot-schedule", `{"every_ms":1000}`, 400, "invalid_argument", "keep"},
		{"PUT", "/v1/snapshot-schedule", `{"every_ms":18446744073709551615,"keep":18446744073709551615}`, 400, "invalid_argument", "1048576"},
	} {
		w := ask(s, row.method, row.path, row.body)
		if code, says := refusal(t, w); w.Code != row.status || code != row.code || !strings.Contains(says, row.says) {
			t.Errorf("%s %s %s: %d %s %s", row.method, row.path, row.body, w.Code, code, says)
		}
	}
	if len(heap.snaps.list) > 0 {
		t.Fatal("a refused request has taken a snapshot")
	}
	if w := ask(s, "POST", "/v1/snapshots", "{}"); w.Code != 201 {
		t.Fatal(w.Body)
	}
	for _, row := range []badRequest{
		{"GET", "/v1/snapshots/last/memory/nobody", "", 400, "invalid_argument", "had this name"},
		{"GET", "/v1/snapshots/last/memory/0x500000002000", "", 404, "not_allocated", ""},
		{"GET", "/v1/snapshots/last/memory/config?size=101", "", 400, "out_of_bounds", "100"},
		{"GET", "/v1/snapshots/last/memory/config?size=0", "", 400, "invalid_argument", "1 byte"},
		{"GET", "/v1/snapshots/last/memory/config?size=x", "", 400, "invalid_argument", ""},
		{"GET", "/v1/snapshots/ffffffff/memory/config", "", 404, "missing", "ffffffff"},
		{"POST", "/v1/snapshots/last/restore", `{"yes":true}`, 400, "invalid_argument", "yes"},
		{"PUT", "/v1/snapshots/last/memory/config", "x", 405, "method_not_allowed", ""},
	} {
		w := ask(s, row.method, row.path, row.body)
		if code, says := refusal(t, w); w.Code != row.status || code != row.code || !strings.Contains(says, row.says) {
			t.Errorf("%s %s %s: %d %s %s", row.method, row.path, row.body, w.Code, code, says)
		}
	}
}

// A part of what was there can be asked for, as of what is there now.
func TestSnapshotRanges(t *testing.T) {
	s, _ := newServer(t, nil)
	if w := ask(s, "POST", "/v1/snapshots", ""); w.Code != 201 {
		t.Fatal(w.Body)
	}
	const path = "/v1/snapshots/last/memory/config"
	for asked, want := range map[string]string{
		"bytes=0-1": "206 HE bytes 0-1/100", "bytes=3-4": "206 LO bytes 3-4/100", "bytes=-2": "206 \x00\x00 bytes 98-99/100",
		"bytes=0-0,2-3": "200 HELLO" + strings.Repeat("\x00", 95) + " ",
	} {
		if got := answered(ask(s, "GET", path, "", "Range: "+asked)); got != want {
			t.Errorf("%s: %q, want %q", asked, got, want)
		}
	}
	if w := ask(s, "GET", path, "", "Range: bytes=100-"); w.Code != 416 || w.Header().Get("Content-Range") != "bytes */100" {
		t.Error("behind the end:", w.Code, w.Header())
	}
	if w := ask(s, "HEAD", path, ""); w.Code != 200 || w.Body.Len() > 0 || w.Header().Get("Content-Length") != "100" {
		t.Error("HEAD:", w.Code, w.Header(), w.Body)
	}
}

func answered(w *httptest.ResponseRecorder) string {
	return strings.Join([]string{map[int]string{200: "200", 206: "206"}[w.Code], w.Body.String(), w.Header().Get("Content-Range")}, " ")
}

// fakeSnapshots are all of one heap: "HELLO" in the first of 100 bytes, which are called config.
type fakeSnapshots struct {
	shelf *image.Shelf
	list  []message.Snapshot
	every *message.Schedule
}

func (f *fakeSnapshots) take(note string) (message.Snapshot, error) {
	if f.shelf == nil {
		f.shelf = image.NewShelf()
	}
	c := company.New(company.Config{ID: 1, Capacity: 1 << 20})
	m, w := message.New(message.MALLOC), message.New(message.WRITE)
	m.Size, w.Address, w.Size, w.Data = 100, message.HeapBase+message.PageSize, 5, []byte("HELLO")
	c.Apply(1, &message.Batch{Elapsed: 1, Messages: []*message.Message{m, w}})
	name, im, err := c.Snapshot().Draw(f.shelf, new(company.Drawn))
	if err != nil {
		return message.Snapshot{}, err
	}
	at := int64(1_700_000_000_000 + len(f.list))
	p := past.Piece(message.SnapshotRecord{Version: message.SnapshotVersion, TakenMS: at, Note: note, Companies: []message.CompanyID{1},
		Names: []message.Name{{Name: "config", Address: w.Address}}}, []image.Name{name})
	s := message.Snapshot{ID: p.Name().String(), TakenMS: at, Note: note, Allocations: im.Allocations, Size: im.Size, Added: 7, Companies: 1}
	f.list = append(f.list, s)
	return s, f.shelf.Put(p.Name(), p)
}

func (h *fakeHeap) Snap(_ context.Context, note string) (client.Snapped, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s, err := h.snaps.take(note)
	return client.Snapped{Snapshot: s, WaitedUS: 3100}, err
}

func (h *fakeHeap) Restore(ctx context.Context, id string) (client.Restored, error) {
	undo, err := h.Snap(ctx, "before "+id)
	return client.Restored{Undo: undo.Snapshot, WaitedUS: 812_345}, err
}

func (h *fakeHeap) KeptSnapshots(context.Context) (all []client.KeptSnapshot, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.snaps.list {
		all = append(all, client.KeptSnapshot{Snapshot: s, Taken: "2023-11-14T22:13:20Z", Copies: 2, Wanted: 3, Alone: 9})
	}
	return all, nil
}

func (h *fakeHeap) FindSnapshot(_ context.Context, begin string) (message.Snapshot, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return message.FindSnapshot(h.snaps.list, begin)
}

func (h *fakeHeap) DropSnapshot(_ context.Context, id string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.snaps.list = slices.DeleteFunc(h.snaps.list, func(s message.Snapshot) bool { return s.ID == id })
	return nil
}

func (h *fakeHeap) Past(_ context.Context, id string) (*client.Past, error) {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return nil, err
	}
	return past.Open(h.snaps.shelf, name)
}

func (h *fakeHeap) Schedule(_ context.Context, s message.Schedule) error {
	if s.Keep > message.MaxSnapshots {
		return message.Errorf(message.InvalidArgument, "%d are too many", s.Keep)
	}
	h.snaps.every = &s
	return nil
}
