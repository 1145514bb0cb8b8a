package web

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"dmalloc/client"
	"dmalloc/client/documents"
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// DocumentStore is the part of a Heap that is about documents in namespaces. The name of a document is NAMESPACE/ID.
type DocumentStore interface {
	MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error)
	DropNamespace(ctx context.Context, name string) error
	Namespaces(ctx context.Context) ([]message.Table, error)
	Document(ctx context.Context, name string) (d *client.Document, rev uint64, err error)
	PutDocument(ctx context.Context, name string, d *client.Document, when uint64) (client.Edited, error)
	EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error)
	DropDocument(ctx context.Context, name string, when uint64) error
	Documents(ctx context.Context, ns, from string, most int) (rows []client.DocumentRow, next string, err error)
}

const (
	mostDocument = 8 << 20 // bytes of a document or an edit in a request: more than any has as JSON that people lay out
	revHeader    = "Rev"   // a document's version, beside its ETag
)

type namespace struct {
	Name    string          `json:"name"`
	Pager   string          `json:"pager"`
	Options json.RawMessage `json:"options,omitempty"`

	Placement *message.Placement `json:"placement,omitempty"` // only in listings
}

type namespaceList struct {
	Namespaces []namespace `json:"namespaces"`
}

// documentPage is a part of a namespace's documents. Next is where to go on, and empty at the end.
type documentPage struct {
	Documents []client.DocumentRow `json:"documents"`
	Next      string               `json:"next"`
}

// documentFields are what a document has in a request: also what its reader gets and a writer need not send.
var documentFields = []field{
	{"entries", anything, may, "an array of objects. Each may have an _id and a _sig, which must change whenever the entry changes"},
	{"_id", text, may, "the document's id"}, {"_type", text, may, "array, or hash if the entries are unordered"},
	{"_head", text, may, "the id of the first document in a linked list"}, {"_next", text, may, "the id of the next document"}, {"_prev", text, may, "the id of the previous document"},
	{"_hash", text, may, "ignored; the hash is computed from the document"}, {"__index", anything, may, "ignored; the index is computed from the entries"},
}

// created is a document that got its id from the node.
type created struct {
	ID string `json:"id"`
	client.Edited
}

var documentCodes = []message.Code{message.Missing, message.Conflict, message.Rejected, message.PagerUnavailable, message.OutOfMemory}

func documentRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/namespaces", name: "listNamespaces", scope: full, about: "list the document namespaces",
			status: http.StatusOK, answer: namespaceList{}, handle: (*call).namespaces},
		{method: "PUT", path: "/v1/namespaces/{ns}", name: "makeNamespace", scope: full, keyed: true, catalog: true, about: "create a namespace, or change its pager",
			body:   []field{{"pager", text, may, "the pager, which determines how documents are stored: cluster (the default), live, readonly, remote, sim or custom"}, {"options", anything, may, "an object with options for the pager"}},
			status: http.StatusOK, answer: namespace{}, codes: []message.Code{message.Taken, message.OutOfMemory, message.Unsupported}, handle: (*call).makeNamespace},
		{method: "DELETE", path: "/v1/namespaces/{ns}", name: "dropNamespace", scope: full, keyed: true, catalog: true, about: "delete a namespace and all its documents",
			status: http.StatusNoContent, codes: documentCodes[:1], patience: maxTimeout, handle: (*call).dropNamespace},
		{method: "GET", path: "/v1/documents/{ns}", name: "listDocuments", scope: reader, about: "list the documents in a namespace in id order, one page at a time. The ETag covers the ids and revs on the page", versioned: true,
			query:  []param{{"from", "the id or id prefix to start from"}, {"limit", "the maximum number of results, from 1 to 1000 (default 100)"}},
			status: http.StatusOK, answer: documentPage{}, codes: documentCodes[:1], handle: (*call).listDocuments},
		{method: "POST", path: "/v1/documents/{ns}", name: "postDocument", scope: editor, provable: true, about: "create a document with a generated id, which is returned in the response body and the Location header", keyed: true, most: mostDocument,
			body: documentFields, status: http.StatusCreated, answer: created{}, codes: documentCodes, handle: (*call).postDocument},
		{method: "GET", path: "/v1/documents/{ns}/{id}", name: "getDocument", scope: reader, about: "read a document. The ETag consists of its hash and version, and the Rev header contains the version alone", versioned: true,
			status: http.StatusOK, answer: client.Document{}, codes: documentCodes, handle: (*call).getDocument},
		{method: "PUT", path: "/v1/documents/{ns}/{id}", name: "putDocument", scope: editor, about: "create or replace a document. A missing _id or _sig in an entry is generated", versioned: true, keyed: true, most: mostDocument,
			body: documentFields, status: http.StatusOK, answer: client.Edited{}, codes: documentCodes, handle: (*call).putDocument},
		{method: "PATCH", path: "/v1/documents/{ns}/{id}", name: "patchDocument", scope: editor, about: "merge changes into a document. If it does not exist and rev is omitted, it is created. In the response, met lists conflicts with changes that the caller had not seen, and dropped lists the changes that could not be applied", versioned: true, keyed: true, most: mostDocument,
			body: []field{{"changes", anything, must, "an array of changes: [\"+\",at,entry], [\"-\",id], [\"M\",entry], [\">\",at,id], [\"HEAD_M\",id] or [\"NEXT_M\",id]"}, {"rev", revision, may, "the version of the document that the changes are based on"},
				{"changes_id", text, may, "a random string of up to 64 bytes. A retry with the same value is applied only once"}},
			status: http.StatusOK, answer: client.Edited{}, codes: documentCodes, handle: (*call).patchDocument},
		{method: "DELETE", path: "/v1/documents/{ns}/{id}", name: "dropDocument", scope: editor, about: "delete a document", versioned: true, keyed: true,
			status: http.StatusNoContent, codes: documentCodes, handle: (*call).dropDocument},
	}
}

func namespaceOf(t message.Table) namespace {
	n := namespace{Name: t.Name}
	if t.Pager != nil {
		n.Pager, n.Options = t.Pager.Kind, t.Pager.Options
	}
	return n
}

func (c *call) namespaces() error {
	ctx, cancel := c.context()
	defer cancel()
	all, err := c.s.cfg.Heap.Namespaces(ctx)
	if err != nil {
		return err
	}
	out := namespaceList{make([]namespace, len(all))}
	for i, t := range all {
		out.Namespaces[i] = namespaceOf(t)
		out.Namespaces[i].Placement = new(t.Placement())
	}
	return c.json(http.StatusOK, out)
}

func (c *call) makeNamespace() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	p := message.Pager{}
	if got["options"] != nil {
		p.Options = append(json.RawMessage{}, got["options"]...)
	}
	if got["pager"] != nil {
		kind, err := c.route.body[0].string(got)
		if err != nil {
			return err
		}
		p.Kind = string(kind)
	}
	if err := c.requires(p.Needs(), "the pager "+p.Kind); err != nil {
		return err
	}
	h, err := c.heap(p.Kind, string(p.Options))
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	t, err := h.MakeNamespace(ctx, c.vars[0], p)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, namespaceOf(t))
}

func (c *call) dropNamespace() error {
	if _, err := c.object(); err != nil {
		return err
	}
	h, err := c.heap()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := h.DropNamespace(ctx, c.vars[0]); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}

func (c *call) listDocuments() error {
	most, err := c.number("limit", 100, 1, 1000)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	rows, next, err := c.s.cfg.Heap.Documents(ctx, c.vars[0], c.query.Get("from"), int(most))
	if err != nil {
		return err
	}
	if ok, err := c.readAllowed(resource{kind: "listing", version: never, tags: []string{documents.PageETag(rows, next)}}); !ok {
		return err
	}
	return c.json(http.StatusOK, documentPage{list(rows), next})
}

// documentName is the name of the document that the path names.
func (c *call) documentName() string { return c.vars[0] + "/" + c.vars[1] }

// tells puts what is known of a document into the header.
func (c *call) tells(rev uint64, hash string) {
	c.answer.Header().Set("ETag", documentETag(rev, hash))
	c.answer.Header().Set(revHeader, fmt.Sprint(rev))
}

func (c *call) getDocument() error { return c.withMemory(c.sendDocument) }

// sendDocument sends the document, or returns how much memory it needs for that.
func (c *call) sendDocument() (need int, err error) {
	ctx, cancel := c.context()
	defer cancel()
	d, rev, err := c.s.cfg.Heap.Document(ctx, c.documentName())
	if err != nil {
		return 0, err
	}
	c.answer.Header().Set(revHeader, fmt.Sprint(rev))
	if ok, err := c.readAllowed(documentResource(d, rev)); !ok {
		return 0, err
	}
	b := append(d.AppendJSON(nil, true), '\n')
	if !c.tryReserve(len(b)) {
		return len(b), nil
	}
	return 0, writeWhole(c.answer, http.StatusOK, "application/json", b)
}

// changeDocument changes the document in the path under the request's preconditions.
func (c *call) changeDocument(apply func(ctx context.Context, when uint64) error) error {
	ctx, cancel := c.context()
	defer cancel()
	return c.change(ctx, conditionalChange{
		kind:  "document",
		apply: func(when uint64) error { return apply(ctx, when) },
		read: func() (resource, error) {
			d, rev, err := c.s.cfg.Heap.Document(ctx, c.documentName())
			if err != nil {
				return resource{}, err
			}
			return documentResource(d, rev), nil
		},
	})
}

// draws gives ids for entries. Where a request has an Idempotency-Key, its repetition gets the same.
func (c *call) draws(body []byte) (func() string, error) {
	key, err := c.key()
	if err != nil || key == "" {
		return client.NewDocumentID, err
	}
	n, seed := 0, sha256.Sum256(body)
	return func() string {
		n++
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %s %q %x %d", key, c.r.Method, c.r.URL.Path, seed, n))
		return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:])[:len(client.NewDocumentID())])
	}, nil
}

// sentDocument is a document that a request puts.
type sentDocument struct {
	*client.Document
	heap    Heap          // to put it into
	draw    func() string // ids for its entries
	release func()        // the body's memory, once the document is put
}

func (c *call) sentDocument() (*sentDocument, error) {
	b, release, err := c.body()
	if err != nil {
		return nil, err
	}
	x := &sentDocument{release: release}
	if x.Document, err = document.Parse(b); err == nil {
		x.draw, err = c.draws(b)
	}
	if err == nil {
		x.heap, err = c.heap(string(b))
	}
	if err != nil {
		release()
		return nil, err
	}
	return x, nil
}

func (c *call) putDocument() error {
	d, err := c.sentDocument()
	if err != nil {
		return err
	}
	defer d.release()
	signed := document.Sign(d.Document, nil, d.draw)
	var done client.Edited
	err = c.changeDocument(func(ctx context.Context, when uint64) (err error) {
		done, err = d.heap.PutDocument(ctx, c.documentName(), signed, when)
		return err
	})
	if err != nil {
		return err
	}
	c.tells(done.Rev, done.Hash)
	return c.json(http.StatusOK, done)
}

// postDocument makes a document under an id that is drawn.
func (c *call) postDocument() error {
	d, err := c.sentDocument()
	if err != nil {
		return err
	}
	defer d.release()
	if d.ID != "" {
		return message.Errorf(message.InvalidArgument, "the document has the _id %s, but POST generates the id; nothing was changed; omit _id, or use PUT /v1/documents/%s/%[1]s", message.Quote(d.ID), c.vars[0])
	}
	id := d.draw()
	ctx, cancel := c.context()
	defer cancel()
	done, err := d.heap.PutDocument(ctx, c.vars[0]+"/"+id, document.Sign(d.Document, nil, d.draw), client.NoVersion)
	if err != nil {
		return err
	}
	c.tells(done.Rev, done.Hash)
	c.answer.Header().Set("Location", "/v1/documents/"+c.vars[0]+"/"+id)
	return c.json(http.StatusCreated, created{id, done})
}

func (c *call) patchDocument() error {
	b, release, err := c.body()
	if err != nil {
		return err
	}
	defer release()
	e, err := document.ParseRequest(b)
	if err != nil {
		return err
	}
	if key, err := c.key(); err != nil {
		return err
	} else if key != "" && e.ID == "" { // the document remembers the edit's report by it
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %x", key, sha256.Sum256(b)))
		e.ID = fmt.Sprintf("%x", sum[:16])
	}
	h, err := c.heap(string(b))
	if err != nil {
		return err
	}
	var done client.Edited
	err = c.changeDocument(func(ctx context.Context, when uint64) (err error) {
		done, err = h.EditDocument(ctx, c.documentName(), e, when)
		return err
	})
	if err != nil {
		return err
	}
	c.tells(done.Rev, done.Hash)
	return c.json(http.StatusOK, done)
}

func (c *call) dropDocument() error {
	if _, err := c.object(); err != nil {
		return err
	}
	h, err := c.heap()
	if err != nil {
		return err
	}
	err = c.changeDocument(func(ctx context.Context, when uint64) error { return h.DropDocument(ctx, c.documentName(), when) })
	if err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}
