package peer

import (
	"context"
	"encoding/json"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// Workloads that edit one entry of a document. Package bench measures each edit as if it were a write.
const (
	DocumentEdit      = "document edit"          // of 10 entries
	DocumentEditLarge = "large document edit"    // of 1000 entries
	DocumentEditLive  = "live document edit"     // of 10 entries, with the live pager
	DocumentEditFar   = "mirrored document edit" // of 10 entries, with a pager that mirrors them to a second namespace
)

const measuredDocuments = "measured-documents" // name of the namespace

// documents creates the namespace for a document workload. adapt makes a connection edit documents, and release drops the namespace.
func documents(ctx context.Context, conns []Conn, work string) (adapt func(*adapter), release func(), err error) {
	entries := 10
	pager := message.Pager{}
	switch work {
	case DocumentEditLarge:
		entries = 1000
	case DocumentEditLive:
		pager.Kind = message.PagerLive
	case DocumentEditFar:
		// The pager "sim" mirrors to a second namespace over a simulated link, here without delay or loss.
		pager = message.Pager{Kind: "sim", Options: json.RawMessage(`{"delay":"0s","loss":"0%"}`)}
	}

	h := conns[0].(*client.Conn)
	if _, err := h.MakeNamespace(ctx, measuredDocuments, pager); err != nil {
		return nil, nil, err
	}

	adapt = func(c *adapter) { editDocuments(c, entries) }
	release = func() {
		_ = h.DropNamespace(context.WithoutCancel(ctx), measuredDocuments)
		if pager.Mirrors() {
			_ = h.DropNamespace(context.WithoutCancel(ctx), measuredDocuments+"-far") // the mirror
		}
	}
	return adapt, release, nil
}

// editDocuments maps each address to a document, and edits an entry as a client with a local copy of the document would. The
// function for useKeys runs in place of each malloc, and c.access in place of each write.
func editDocuments(c *adapter, entries int) {
	c.useKeys(func(ctx context.Context, p []byte, a message.Addr) error {
		_, err := c.heap.PutDocument(ctx, measuredDocuments+"/"+hexName(a), documentOf(entries, p), client.AnyVersion)
		return err
	})
	c.access = func(ctx context.Context, p []byte, a message.Addr) error {
		entry := entryOf(int(p[0])%entries, p) // p[0] differs between the clients of package bench
		e := &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: entry}}}
		done, err := c.heap.EditDocument(ctx, measuredDocuments+"/"+hexName(a), e, client.AnyVersion)
		if err == nil && len(done.Dropped) > 0 {
			err = message.Errorf(message.Internal, "the edit dropped an entry of the document")
		}
		return err
	}
}

// entryOf returns an entry whose text has one letter per byte of p.
func entryOf(i int, p []byte) client.DocumentEntry {
	return client.DocumentEntry{ID: "e" + strconv.Itoa(i), Body: json.RawMessage(`{"text":` + string(letters(p)) + `}`)}
}

func documentOf(entries int, p []byte) *client.Document {
	d := &client.Document{Entries: make([]client.DocumentEntry, entries)}
	for i := range d.Entries {
		d.Entries[i] = entryOf(i, p)
	}
	return d
}
