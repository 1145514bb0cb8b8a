package web

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/message"
)

// snapshotFile is a snapshot as SaveSnapshot writes it.
var snapshotFile = func() string {
	var f fakeSnapshots
	var b bytes.Buffer
	s, err := f.take("from elsewhere")
	if err == nil {
		err = f.save(&b, s.ID)
	}
	if err != nil {
		panic(err)
	}
	return b.String()
}()

// In this order: the last snapshot that is there is the one that came in the file.
var goodSnapshotFileRequests = []goodRequest{
	{"loadSnapshot", "POST", "/v1/snapshots/file", snapshotFile, 201, `{"id":"…","taken":"2023-11-14T22:13:20Z","note":"from elsewhere","allocations":1,"size":100,"companies":1,"known":false}`},
	{"saveSnapshot", "GET", "/v1/snapshots/last/file", "", 200, snapshotFile},
}

func (f *fakeSnapshots) save(w io.Writer, id string) error {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return err
	}
	out := image.NewFileWriter(w, image.Name{}, nil)
	if err := image.Keep(out, f.shelf, name); err != nil {
		return err
	}
	return out.End()
}

func (h *fakeHeap) SaveSnapshot(ctx context.Context, w io.Writer, id, since string, _ func(string)) (client.SnapFile, error) {
	s, err := h.FindSnapshot(ctx, id)
	if err == nil && since != "" {
		_, err = h.FindSnapshot(ctx, since)
	}
	if err == nil {
		err = h.snaps.save(w, s.ID)
	}
	return client.SnapFile{Snapshot: s}, err
}

func (h *fakeHeap) LoadSnapshot(_ context.Context, r io.Reader, _ func(string)) (client.SnapFile, error) {
	shelf := image.NewShelf()
	f, err := past.ReadFile(r, nil, shelf.Put)
	if err != nil {
		return client.SnapFile{}, err
	}
	s := message.Snapshot{ID: f.ID.String(), TakenMS: f.Record.TakenMS, Note: f.Record.Note, Companies: len(f.Images)}
	s.Allocations, s.Size, _ = f.Sum()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.snaps.shelf, h.snaps.list = shelf, append(h.snaps.list, s)
	return client.SnapFile{Snapshot: s}, nil
}

func TestSnapshotFiles(t *testing.T) {
	s, heap := newServer(t, nil)
	for _, row := range []struct {
		method, path, body, header string
		status                     int
		says                       string
	}{
		{"POST", "/v1/snapshots/file", "", "", 400, "the file is empty"},
		{"POST", "/v1/snapshots/file", snapshotFile[:len(snapshotFile)-5], "", 400, "truncated"},
		{"POST", "/v1/snapshots/file", "\x1f\x8b", "", 400, "gzip"},
		{"POST", "/v1/snapshots/file", snapshotFile, "Content-MD5: 1B2M2Y8AsgTpgAmY7PhCfg==", 400, "the body does not match the checksum"},
		{"GET", "/v1/snapshots/last/file", "", "", 404, "no snapshots exist"},
	} {
		var headers []string
		if row.header != "" {
			headers = append(headers, row.header)
		}
		w := ask(s, row.method, row.path, row.body, headers...)
		if _, says := refusal(t, w); w.Code/100 != row.status/100 || !strings.Contains(says, row.says) {
			t.Errorf("%s %s %.20q: %d %s", row.method, row.path, row.body, w.Code, says)
		}
	}
	if len(heap.snaps.list) > 0 {
		t.Fatal("WEB1: a refused file was taken")
	}
	if w := ask(s, "POST", "/v1/snapshots/file", snapshotFile); w.Code != 201 {
		t.Fatal(w.Code, w.Body)
	}
	if w := ask(s, "GET", "/v1/snapshots/last/file?since=ffff", ""); w.Code != 404 || w.Header().Get("Content-Disposition") != "" {
		t.Error(w.Code, w.Header(), w.Body)
	}
	if w := ask(s, "HEAD", "/v1/snapshots/last/file", ""); w.Code != 200 || w.Body.Len() > 0 || !strings.Contains(w.Header().Get("Content-Disposition"), ".snap") {
		t.Error(w.Code, w.Header(), w.Body)
	}
}
