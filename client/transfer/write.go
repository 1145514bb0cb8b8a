package transfer

import (
	"bytes"
	"fmt"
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
// entries. Each takes one of documentSlots, and one more for each slotBytes of its JSON.
const (
	documentSlots = 64
	slotBytes     = 64 << 10
)

// rowWriter stores rows concurrently. Put fails once any row has failed.
type rowWriter interface {
	Put(tablefile.Row) error
	Written() uint64
	Close() error
}

// write sends the sorted rows to the cluster.
func (im *importer) write() error {
	var w rowWriter
	if im.schema.Pager != nil {
		w = &documentWriter{im: im, client: documents.Derive(im.documents, im.store), slots: make(chan struct{}, documentSlots)}
	} else {
		_, kind := im.schema.NewestType()
		w = &keyWriter{bulkWriter: newBulkWriter(im.ctx, im.store, im.schema, im.options.Timeout), kind: kind, key: append([]byte(im.schema.Prefix), kv.SpaceKeys)}
	}
	var p pacer
	var previous []byte
	now := time.Now().UnixMilli()
	err := im.sorter.Each(func(key, value []byte) error {
		if im.schema.KeyCodec.Content {
			if bytes.Equal(key, previous) {
				return nil
			}
			previous = append(previous[:0], key...)
		}
		if p.due(len(value)) || p.rows == 1 {
			im.options.Progress(fmt.Sprintf("%d of %d rows written", w.Written(), im.rows))
			if err := stopped(im.ctx); err != nil {
				return err
			}
		}
		r := sortedRow(key, value)
		if r.Deadline != 0 && (r.Deadline <= now || !im.deadlines) {
			im.result.Expired++
			return nil
		}
		return w.Put(r)
	})
	if closeErr := w.Close(); err == nil {
		err = closeErr
	}
	im.result.Keys = w.Written()
	return err
}

// incomplete says what a failed import has left behind.
func (im *importer) incomplete(err error) error {
	// What the error says about its outcome concerns only one batch.
	cause := strings.NewReplacer("; nothing was changed", "", "; the outcome is unknown", "").Replace(err.Error())
	code, count := message.CodeOf(err), fmt.Sprint(im.result.Keys)
	if code != message.OutOfMemory && code != message.Missing && code != message.Forbidden { // batches may have been in flight
		count = "at least " + count
	}
	return message.Errorf(code, "the import stopped after %s of %d rows: %s; the rows that were written remain, and it is safe to import the file again", count, im.rows, cause)
}

type keyWriter struct {
	*bulkWriter
	kind uint64
	key  []byte // begins with the table's ID and key space
}

func (w *keyWriter) Put(r tablefile.Row) error {
	w.key = append(w.key[:message.TableID+1], r.Key...)
	return w.bulkWriter.Put(message.Item{Kind: message.SetKey, Key: w.key, Value: w.kind, Data: r.Value, Deadline: uint64(r.Deadline)})
}

type documentWriter struct {
	im      *importer
	client  documents.DocumentClient
	slots   chan struct{}
	puts    sync.WaitGroup
	written atomic.Uint64
	failure atomic.Pointer[error]
}

func (w *documentWriter) Put(r tablefile.Row) error {
	need := min(1+len(r.Value)/slotBytes, documentSlots)
	for range need {
		w.slots <- struct{}{}
	}
	if err := w.err(); err != nil {
		return err
	}
	d, err := document.Parse(bytes.Clone(r.Value))
	if err != nil {
		return err
	}
	w.puts.Go(func() {
		ctx, cancel := w.im.step()
		defer cancel()
		if _, err := w.client.PutDocument(ctx, w.im.name+"/"+d.ID, d, kv.AnyVersion); err != nil {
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

func (w *documentWriter) err() error {
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (w *documentWriter) Written() uint64 { return w.written.Load() }

func (w *documentWriter) Close() error {
	w.puts.Wait()
	return w.err()
}
