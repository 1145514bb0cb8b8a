package integration_test

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// racedFile is a value of several chunks, in a table called "files".
type racedFile struct {
	t        *testing.T
	cluster  *testcluster.Cluster
	observer *client.Heap
	content  []byte
	key      string
}

// newRacedFile starts a cluster that has been restored, because only then does an upload check the chunks of an existing copy.
func newRacedFile(t *testing.T, companies int) *racedFile {
	const chunkSize = 512
	smallChunks := func(s *message.Settings) { s.Thresholds.FileChunkBytes = chunkSize }
	c := testcluster.New(t, 1, testcluster.Companies(companies), smallChunks)
	h := c.Dial(0).Heap

	createTable(t, h, message.Table{Name: "files", Key: "content", Types: []json.RawMessage{message.JSON("bytes")}})
	saved := ok(h.Snap(t.Context(), ""))(t)
	ok(h.Restore(t.Context(), saved.ID))(t)

	content := bytes.Repeat([]byte("x"), 7*chunkSize)
	return &racedFile{t: t, cluster: c, observer: h, content: content, key: fmt.Sprintf("%x", sha256.Sum256(content))}
}

func (f *racedFile) load(h *client.Heap) {
	if _, err := h.TableLoad(f.t.Context(), "files", "", bytes.NewReader(f.content), client.AnyVersion); err != nil {
		f.t.Errorf("TableLoad = %v, want success", err)
	}
}

func (f *racedFile) remove(h *client.Heap) {
	if err := h.TableRemove(f.t.Context(), "files", f.key, client.AnyVersion); err != nil {
		f.t.Errorf("TableRemove = %v, want success", err)
	}
}

func (f *racedFile) isListed() bool { return countKeys(f.t, f.observer, "files") == 1 }

func (f *racedFile) expectWhole(when string) {
	var got bytes.Buffer
	_, err := f.observer.TableSave(f.t.Context(), "files", f.key, &got)
	if err != nil || !bytes.Equal(got.Bytes(), f.content) {
		f.t.Errorf("%s, TableSave returned %d bytes and %v, want all %d", when, got.Len(), err, len(f.content))
	}
}

// moveAway moves the slots of the file's company to the other one.
func (f *racedFile) moveAway() {
	ctx := f.t.Context()
	from := ok(f.observer.TablePlace(ctx, "files", f.key))(f.t)
	slots := ok(f.observer.Decided(ctx))(f.t).Table("files").SlotsOf(from)
	check(f.t, f.observer.MoveSlots(ctx, "files", slots[:len(slots)*3/4], 3-from))
}

// atMessage calls outer, and runs inner while h sends or receives its message number n. It reports whether there were that many.
func atMessage(h *client.Heap, n int64, outer, inner func()) bool {
	var messages atomic.Int64
	h.SetTrace(func(e client.Event) {
		if e.Message != nil && messages.Add(1) == n {
			inner()
		}
	})
	defer h.SetTrace(nil)

	outer()
	return messages.Load() >= n
}

// An upload and a removal of the same content may overlap at any message. Neither of them, nor a later repetition, may delete the
// chunks of a file that is listed.
func TestOverlappingUploadAndRemovalKeepListedFilesWhole(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, paused := range []string{"upload", "removal"} {
		testcluster.Subtest(t, paused+" is paused", func(t *testing.T) { overlapEverywhere(newRacedFile(t, 2), paused, false) })
		testcluster.Subtest(t, paused+" with a key is paused", func(t *testing.T) { overlapEverywhere(newRacedFile(t, 2), paused, true) })
	}
}

// overlapEverywhere pauses one request for the whole of the other: at its first message, then at its second, and so on.
func overlapEverywhere(f *racedFile, paused string, keyed bool) {
	uploader, remover := f.cluster.Dial(0).Heap, f.cluster.Dial(0).Heap
	for n, overlapped := int64(1), true; overlapped; n++ {
		upload := repeatable(uploader, keyed, f.load)
		removal := repeatable(remover, keyed, f.remove)
		f.load(f.observer)

		if paused == "upload" {
			overlapped = atMessage(uploader, n, upload, removal)
		} else {
			overlapped = atMessage(remover, n, removal, upload)
		}
		if f.isListed() {
			f.expectWhole(fmt.Sprint("after an overlap at message ", n))
		}

		if keyed && overlapped {
			f.load(f.observer)
			f.moveAway()
			removal()
			upload()
			f.expectWhole(fmt.Sprint("after the repetition of requests that overlapped at message ", n))
		}
	}
}

// repeatable returns a function that sends a request. If it is keyed, all calls use the same idempotency key.
func repeatable(h *client.Heap, keyed bool, request func(*client.Heap)) func() {
	if !keyed {
		return func() { request(h) }
	}
	id := message.ClientID([]byte(rand.Text()))
	return func() { request(h.Idempotent(id)) }
}

// The read of an absent key returns the company's newest version in place of a type number. An upload whose file has just been
// removed must not take a bit of that version for the mark of a chunked value.
func TestUploadOverlapsRemovalAfterManyChanges(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		const chunkedFlag = 1 << 16
		f := newRacedFile(t, 1)
		createTable(t, f.observer, textTable("other", "text"))
		puts := make([]tables.Put, 1024)
		for i := range puts {
			puts[i] = tables.Put{Key: fmt.Sprint(i), Value: message.JSON("v")}
		}
		for range chunkedFlag / len(puts) {
			ok(f.observer.TablePutBatch(t.Context(), "other", puts))(t)
		}

		overlapEverywhere(f, "upload", false)
	})
}

// The table is dropped and created again between the removal of a file's key and that of its chunks. The removal has succeeded, and
// must neither report a missing table nor begin again in the new one.
func TestFileRemovalSucceedsIfItsTableIsDroppedAtOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := newRacedFile(t, 1)
		f.load(f.observer)

		remover, replaced := f.cluster.Dial(0).Heap, false
		remover.SetTrace(func(e client.Event) {
			if e.Message == nil || replaced || f.isListed() {
				return
			}
			replaced = true
			check(t, f.observer.DropTable(t.Context(), "files"))
			createTable(t, f.observer, message.Table{Name: "files", Key: "content", Types: []json.RawMessage{message.JSON("bytes")}})
			f.load(f.observer)
		})
		f.remove(remover)

		f.expectWhole("in the new table")
	})
}
