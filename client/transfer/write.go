package transfer

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"dmalloc/client/documents"
	"dmalloc/internal/client/kv"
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
	plan, st, err := im.makePlan()
	if err != nil {
		return err
	}

	var w rowWriter
	var out outcome
	if im.schema.Pager != nil { // only a namespace has a pager
		w = &documentWriter{
			outcome: &out,
			im:      im,
			st:      st,
			slots:   make(chan struct{}, documentSlots),
		}
	} else {
		w = newBulkWriter(im.ctx, st, im.schema, plan, im.options.Timeout, &out)
	}

	var p pacer                                              // counts the rows, and says when a report of progress is due
	var previous []byte                                      // the last key, in a content-addressed table
	stored := append([]byte(im.schema.Prefix), kv.SpaceKeys) // a buffer for the stored form of each key
	err = im.sorter.Each(func(key, value []byte) error {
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
		if r.Deadline != 0 && r.Deadline <= plan.NowMS {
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
	im    *importer
	st    *kv.Store // has the idempotency key, if any
	lanes []lane
	rows  int // the number of calls of Put so far
	slots chan struct{}
	puts  sync.WaitGroup
	*outcome
}

// lane puts one document at a time. Under an idempotency key it numbers its requests, so each attempt must give it the same
// documents in the same order. A client ID for each document would displace the stored replies of other clients much sooner.
type lane struct {
	client documents.DocumentClient
	busy   chan struct{} // a semaphore
}

// nextLane returns the lane of the next document. The lanes take turns.
func (w *documentWriter) nextLane() lane {
	i := w.rows % documentSlots
	w.rows++
	if i == len(w.lanes) {
		client := documents.Derive(w.im.documents, w.st.Branch("lane", i))
		w.lanes = append(w.lanes, lane{client, make(chan struct{}, 1)})
	}
	return w.lanes[i]
}

// Put waits for a lane and enough slots, and starts to store a document.
func (w *documentWriter) Put(r tablefile.Row) error {
	lane := w.nextLane()
	lane.busy <- struct{}{}
	need := min(1+len(r.Value)/slotBytes, documentSlots)
	for range need {
		w.slots <- struct{}{}
	}
	// The two early returns keep their lane and slots. That does no harm, because write calls Put no more after an error.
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
		if err := w.put(ctx, &lane.client, key, d); err != nil {
			w.failure.CompareAndSwap(nil, &err)
		} else {
			w.written.Add(1)
		}
		for range need {
			<-w.slots
		}
		<-lane.busy // only after a failure is recorded, because a later put would take the failed one's request numbers
	})
	return nil
}

// put stores a document, and counts it if it replaces another.
func (w *documentWriter) put(ctx context.Context, client *documents.DocumentClient, key []byte, d *document.Document) error {
	old, err := w.im.store.ReadKey(ctx, w.im.schema.CompanyOf(key), key) // only to see whether the document exists
	if err != nil {
		return err
	}
	_, err = client.PutDocument(ctx, w.im.name+"/"+d.ID, d, kv.AnyVersion)
	if err == nil && old.Version != 0 {
		w.replaced.Add(1)
	}
	return err
}

func (w *documentWriter) Close() error {
	w.puts.Wait()
	return w.err()
}
