package transfer

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/documents"
	"dmalloc/client/internal/kv"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/message"
)

// Documents are put one by one, because a put keeps the edit history of the document that it replaces. Concurrent puts share log
// entries. To bound memory, each takes one of the documentSlots of a semaphore, and one more for each slotBytes of its JSON.
const (
	documentSlots = 64
	slotBytes     = 64 << 10
)

// rowWriter stores rows concurrently. Their keys begin with the table's ID and key space. Put fails once any row has failed.
type rowWriter interface {
	Put(tablefile.Row) error
	Close() error
}

// outcome is what the cluster has acknowledged to a rowWriter, and the first error.
type outcome struct {
	written  atomic.Uint64
	replaced atomic.Int64
	failure  atomic.Pointer[error]
}

func (o *outcome) err() error {
	if err := o.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// write sends the sorted rows to the cluster.
func (im *importer) write() error {
	var w rowWriter
	var out outcome
	if im.schema.Pager != nil { // only a namespace has a pager
		w = &documentWriter{
			outcome: &out,
			im:      im,
			client:  documents.Derive(im.documents, im.store), // works through im.store, which has no idempotency key
			slots:   make(chan struct{}, documentSlots),
		}
	} else {
		w = newBulkWriter(im.ctx, im.store, im.schema, im.options.Timeout, &out)
	}

	var p pacer                                              // counts the rows, and says when a report of progress is due
	var previous []byte                                      // the last key, in a content-addressed table
	stored := append([]byte(im.schema.Prefix), kv.SpaceKeys) // a buffer for the stored form of each key
	now := time.Now().UnixMilli()
	err := im.sorter.Each(func(key, value []byte) error {
		if im.schema.KeyCodec.Content { // in a content-addressed table, equal keys mean equal rows, which are written once
			if bytes.Equal(key, previous) {
				return nil
			}
			previous = append(previous[:0], key...)
		}
		if p.due(len(value)) || p.rows == 1 { // the first row reports that writing has begun
			im.options.Progress(fmt.Sprintf("%d of %d rows written", out.written.Load(), im.rows))
			if err := stopped(im.ctx); err != nil {
				return err
			}
		}

		// Put the table's ID and the key space in front of the key.
		stored = append(stored[:message.TableID+1], key...)
		r := sortedRow(stored, value)
		// Skip the rows that have expired. If im.deadlines is false, every deadline was in the past when the file was checked, so
		// nobody has asked whether the cluster supports expiry. Such rows stay expired even if the clock has been set back since.
		expired := r.Deadline != 0 && (r.Deadline <= now || !im.deadlines)
		if expired {
			im.result.Expired++
			return nil
		}
		return w.Put(r)
	})
	if closeErr := w.Close(); err == nil {
		err = closeErr
	}

	im.result.Keys = out.written.Load()
	im.result.Replaced = out.replaced.Load()
	if im.result.Replaced > 0 && slices.Contains(im.file.Key, RowNumber) { // the rows' numbers serve as their keys
		warning := fmt.Sprintf(`warning: row numbers begin at 1 in every file, so this import overwrote %d of the table's rows; `+
			`to keep the rows of several files, join the files, `+
			`or import them into a new table and set the option "key" to unique columns`, im.result.Replaced)
		im.result.Notes = append(im.result.Notes, warning)
	}
	if im.schema.Pager.IsCustom() {
		im.result.Notes = append(im.result.Notes, "only cached documents were counted as replaced; the pager may have had others")
	}
	return err
}

// incomplete returns the error of an import that has failed while writing. It says how many rows were written.
func (im *importer) incomplete(err error) error {
	// What the error says about its outcome concerns only one batch.
	cause := strings.NewReplacer("; nothing was changed", "", "; the outcome is unknown", "").Replace(err.Error())
	code := message.CodeOf(err)
	atLeast := ""
	// With other codes than these definite refusals, a batch may have been applied without an acknowledgment.
	if code != message.OutOfMemory && code != message.Missing && code != message.Forbidden {
		atLeast = "at least "
	}
	return message.Errorf(code,
		"the import stopped after %s%d of %d rows: %s; "+
			"the rows that were written remain (%s%d replaced), and it is safe to import the file again",
		atLeast, im.result.Keys, im.rows, cause, atLeast, im.result.Replaced)
}

// documentWriter is the rowWriter of a namespace.
type documentWriter struct {
	im     *importer
	client documents.DocumentClient
	slots  chan struct{}
	puts   sync.WaitGroup
	*outcome
}

// Put waits for enough slots, and starts to store a document.
func (w *documentWriter) Put(r tablefile.Row) error {
	need := min(1+len(r.Value)/slotBytes, documentSlots)
	for range need {
		w.slots <- struct{}{}
	}
	// The two early returns keep their slots. That does no harm, because write calls Put no more after an error.
	if err := w.err(); err != nil {
		return err
	}

	d, err := document.Parse(bytes.Clone(r.Value))
	if err != nil {
		return err
	}
	key := bytes.Clone(r.Key)
	w.puts.Go(func() {
		ctx, cancel := w.im.step()
		defer cancel()
		if err := w.put(ctx, key, d); err != nil {
			w.failure.CompareAndSwap(nil, &err)
		} else {
			w.written.Add(1)
		}
		for range need {
			<-w.slots
		}
	})
	return nil
}

// put stores a document, and counts it if it replaces another.
func (w *documentWriter) put(ctx context.Context, key []byte, d *document.Document) error {
	old, err := w.im.store.ReadKey(ctx, w.im.schema.CompanyOf(key), key) // only to see whether the document exists
	if err != nil {
		return err
	}
	_, err = w.client.PutDocument(ctx, w.im.name+"/"+d.ID, d, kv.AnyVersion)
	if err == nil && old.Version != 0 {
		w.replaced.Add(1)
	}
	return err
}

func (w *documentWriter) Close() error {
	w.puts.Wait()
	return w.err()
}
