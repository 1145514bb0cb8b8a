package peer

import (
	"context"
	"encoding/json"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// Workloads that edit one entry of a document in place of each write.
const (
	DocumentEdit      = "document edit"       // of 10 entries
	DocumentEditLarge = "large document edit" // of 1000 entries
	DocumentEditLive  = "live document edit"  // of 10 entries, with the live pager
	DocumentEditFar   = "mirrored document edit"
)

const measuredDocuments = "measured-documents" // name of the namespace

// documentConn maps each address to a document.
type documentConn struct {
	clientConn
	keys    *keys
	entries int
}

// documents creates the namespace for a document workload, and returns a function that adapts connections to it.
func documents(ctx context.Context, conns []Conn, work string) (adapt func(Conn) Conn, release func(), err error) {
	entries, pager := 10, message.Pager{}
	switch work {
	case DocumentEditLarge:
		entries = 1000
	case DocumentEditLive:
		pager.Kind = message.PagerLive
	case DocumentEditFar:
		pager = message.Pager{Kind: "sim", Options: json.RawMessage(`{"delay":"0s","loss":"0%"}`)}
	}
	h := conns[0].(*client.Conn)
	if _, err := h.MakeNamespace(ctx, measuredDocuments, pager); err != nil {
		return nil, nil, err
	}
	return func(c Conn) Conn { return &documentConn{asClient(c), newKeys(), entries} }, func() {
		_ = h.DropNamespace(context.WithoutCancel(ctx), measuredDocuments)
		if pager.Mirrors() {
			_ = h.DropNamespace(context.WithoutCancel(ctx), measuredDocuments+"-far")
		}
	}, nil
}

func (c *documentConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a := c.keys.take(size)
	_, err := c.heap.PutDocument(ctx, measuredDocuments+"/"+name(a.Address), documentOf(c.entries, make([]byte, size)), client.AnyVersion)
	return a, err
}

func (c *documentConn) Free(context.Context, message.Addr) error { return nil } // with its namespace

// WriteAt edits an entry, as a client with a local copy of the document would.
func (c *documentConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	e := &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: entryOf(int(p[0])%c.entries, p)}}}
	done, err := c.heap.EditDocument(ctx, measuredDocuments+"/"+name(a), e, client.AnyVersion)
	if err == nil && len(done.Dropped) > 0 {
		err = message.Errorf(message.Internal, "the edit dropped an entry of the document")
	}
	return done.Rev, err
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
