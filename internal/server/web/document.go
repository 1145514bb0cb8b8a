package web

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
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
	Documents(ctx context.Context, ns, from string, limit int) (rows []client.DocumentRow, next string, err error)
}

const (
	maxDocumentBody = 8 << 20 // bytes of a document or an edit in a request: more than any has as JSON that people lay out
	revHeader       = "Rev"   // a document's version, beside its ETag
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
	{name: "entries", kind: Any, about: "an array of objects. Each may have an _id and a _sig, which must change whenever the entry changes"},
	{name: "_id", kind: Text, about: "the document's id"},
	{name: "_type", kind: Text, about: "array, or hash if the entries are unordered"},
	{name: "_head", kind: Text, about: "the id of the first document in a linked list"},
	{name: "_next", kind: Text, about: "the id of the next document"},
	{name: "_prev", kind: Text, about: "the id of the previous document"},
	{name: "_hash", kind: Text, about: "ignored; the hash is computed from the document"},
	{name: "__index", kind: Any, about: "ignored; the index is computed from the entries"},
}

// createResult is a document that got its id from the node.
type createResult struct {
	ID string `json:"id"`
	client.Edited
}

var documentCodes = []message.Code{message.Missing, message.Conflict, message.Rejected, message.PagerUnavailable, message.OutOfMemory}

func documentRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/namespaces", name: "listNamespaces", scope: scopeFull, role: message.ReadOnly, about: "list the document namespaces",
			status: http.StatusOK, handler: handleSimple(listNamespaces)},
		{method: "PUT", path: "/v1/namespaces/{ns}", name: "makeNamespace", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "create a namespace, or change its pager",
			body: []field{{name: "pager", kind: Text, example: `"cluster"`, about: "the pager, which determines how documents are stored: cluster (the default), live, readonly, remote, sim or custom"},
				{name: "options", kind: Any, about: "an object with options for the pager"}},
			requestName: "CreateNamespaceRequest", status: http.StatusOK, codes: []message.Code{message.Taken, message.OutOfMemory, message.Unsupported}, handler: handle(decodeNamespace, makeNamespace)},
		{method: "DELETE", path: "/v1/namespaces/{ns}", name: "dropNamespace", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "delete a namespace and all its documents",
			status: http.StatusNoContent, codes: documentCodes[:1], timeout: maxTimeout, handler: handleAction(dropNamespace)},
		{method: "GET", path: "/v1/documents/{ns}", name: "listDocuments", scope: scopeRead, role: message.ReadOnly, about: "list the documents in a namespace in id order, one page at a time. The ETag covers the ids and revs on the page", versioned: true,
			query:  []param{{"from", "the id or id prefix to start from"}, {"limit", "the maximum number of results, from 1 to 1000 (default 100)"}},
			status: http.StatusOK, codes: documentCodes[:1], handler: handle(decodePageLimit, listDocuments)},
		{method: "POST", path: "/v1/documents/{ns}", name: "postDocument", scope: scopeEdit, role: message.ReadWrite, receipts: true, about: "create a document with a generated id, which is returned in the response body and the Location header", keyed: true, maxBody: maxDocumentBody,
			body: documentFields, requestName: "DocumentInput", status: http.StatusCreated, codes: documentCodes, handler: handle(decodeDocument, postDocument)},
		{method: "GET", path: "/v1/documents/{ns}/{id}", name: "getDocument", scope: scopeRead, role: message.ReadOnly, about: "read a document. The ETag consists of its hash and version, and the Rev header contains the version alone", versioned: true,
			status: http.StatusOK, response: client.Document{}, codes: documentCodes, handler: handleRaw((*call).getDocument)},
		{method: "PUT", path: "/v1/documents/{ns}/{id}", name: "putDocument", scope: scopeEdit, role: message.ReadWrite, about: "create or replace a document. A missing _id or _sig in an entry is generated", versioned: true, keyed: true, maxBody: maxDocumentBody,
			body: documentFields, requestName: "DocumentInput", status: http.StatusOK, codes: documentCodes, handler: handle(decodeDocument, putDocument)},
		{method: "PATCH", path: "/v1/documents/{ns}/{id}", name: "patchDocument", scope: scopeEdit, role: message.ReadWrite, about: "merge changes into a document. If it does not exist and rev is omitted, it is created. In the response, met lists conflicts with changes that the caller had not seen, and dropped lists the changes that could not be applied", versioned: true, keyed: true, maxBody: maxDocumentBody,
			body: []field{{name: "changes", kind: Any, required: true, about: "an array of changes: [\"+\",at,entry], [\"-\",id], [\"M\",entry], [\">\",at,id], [\"HEAD_M\",id] or [\"NEXT_M\",id]"},
				{name: "rev", kind: Revision, about: "the version of the document that the changes are based on"},
				{name: "changes_id", kind: Text, about: "a random string of up to 64 bytes. A retry with the same value is applied only once"}},
			requestName: "DocumentEdit", status: http.StatusOK, codes: documentCodes, handler: handle(decodeEdit, patchDocument)},
		{method: "DELETE", path: "/v1/documents/{ns}/{id}", name: "dropDocument", scope: scopeEdit, role: message.ReadWrite, about: "delete a document", versioned: true, keyed: true,
			status: http.StatusNoContent, codes: documentCodes, handler: handleAction(dropDocument)},
	}
}

func namespaceOf(t message.Table) namespace {
	n := namespace{Name: t.Name}
	if t.Pager != nil {
		n.Pager, n.Options = t.Pager.Kind, t.Pager.Options
	}
	return n
}

func listNamespaces(ctx context.Context, _ *call, h Heap) (namespaceList, error) {
	all, err := h.Namespaces(ctx)
	out := namespaceList{make([]namespace, len(all))}
	for i, t := range all {
		out.Namespaces[i] = namespaceOf(t)
		out.Namespaces[i].Placement = new(t.Placement())
	}
	return out, err
}

func decodeNamespace(d *decoder) message.Pager {
	p := message.Pager{Options: slices.Clone(d.fields()["options"]), Kind: d.text("pager")}
	d.check(d.requireRole(p.Needs(), "the pager "+p.Kind))
	d.bindKey(p.Kind, string(p.Options))
	return p
}

func makeNamespace(ctx context.Context, c *call, h Heap, p message.Pager) (namespace, error) {
	t, err := h.MakeNamespace(ctx, c.vars[0], p)
	return namespaceOf(t), err
}

func dropNamespace(ctx context.Context, c *call, h Heap) error {
	return h.DropNamespace(ctx, c.vars[0])
}

func decodePageLimit(d *decoder) int { return int(d.queryNumber("limit", defaultPage, 1, maxPage)) }

func listDocuments(ctx context.Context, c *call, h Heap, limit int) (documentPage, error) {
	rows, next, err := h.Documents(ctx, c.vars[0], c.query.Get("from"), limit)
	if err == nil {
		_, err = c.readAllowed(resource{kind: "listing", version: impossibleVersion, tags: []string{documents.PageETag(rows, next)}})
	}
	return documentPage{nonNil(rows), next}, err
}

// documentName is the name of the document that the path names.
func (c *call) documentName() string { return c.vars[0] + "/" + c.vars[1] }

// setVersionHeaders puts what is known of a document into the header.
func (c *call) setVersionHeaders(rev uint64, hash string) {
	c.w.Header().Set("ETag", documentETag(rev, hash))
	c.w.Header().Set(revHeader, fmt.Sprint(rev))
}

func (c *call) getDocument() error { return c.withMemory(c.sendDocument) }

// sendDocument sends the document, or returns how much memory it needs for that.
func (c *call) sendDocument() (need int, err error) {
	ctx, cancel := c.context()
	defer cancel()
	d, rev, err := heapOf[Heap](c).Document(ctx, c.documentName())
	if err != nil {
		return 0, err
	}
	c.w.Header().Set(revHeader, fmt.Sprint(rev))
	if ok, err := c.readAllowed(documentResource(d, rev)); !ok {
		return 0, err
	}
	b := append(d.AppendJSON(nil, true), '\n')
	if !c.tryReserve(len(b)) {
		return len(b), nil
	}
	return 0, writeBody(c.w, http.StatusOK, "application/json", b)
}

// changeDocument changes the document in the path under the request's preconditions.
func (c *call) changeDocument(ctx context.Context, apply func(when uint64) error) error {
	return c.change(ctx, conditionalChange{
		kind:  "document",
		apply: apply,
		read: func() (resource, error) {
			d, rev, err := heapOf[Heap](c).Document(ctx, c.documentName())
			if err != nil {
				return resource{}, err
			}
			return documentResource(d, rev), nil
		},
	})
}

// idGenerator gives ids for entries. Where a request has an Idempotency-Key, its repetition gets the same.
func (c *call) idGenerator(body []byte) (func() string, error) {
	key, err := c.idempotencyKey()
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

// documentRequest is a document to store.
type documentRequest struct {
	*client.Document
	newID func() string // generates ids for it and its entries
}

func decodeDocument(d *decoder) (in documentRequest) {
	b := d.rawBody()
	var err error
	if in.Document, err = document.Parse(b); err == nil {
		in.newID, err = d.idGenerator(b)
	}
	d.check(err)
	d.bindKey(string(b))
	return in
}

func putDocument(ctx context.Context, c *call, h Heap, in documentRequest) (done client.Edited, err error) {
	signed := document.Sign(in.Document, nil, in.newID)
	err = c.changeDocument(ctx, func(when uint64) (err error) {
		done, err = h.PutDocument(ctx, c.documentName(), signed, when)
		return err
	})
	if err == nil {
		c.setVersionHeaders(done.Rev, done.Hash)
	}
	return done, err
}

// postDocument creates a document with a generated id.
func postDocument(ctx context.Context, c *call, h Heap, in documentRequest) (createResult, error) {
	if in.ID != "" {
		return createResult{}, message.Errorf(message.InvalidArgument, "the document has the _id %s, but POST generates the id; nothing was changed; omit _id, or use PUT /v1/documents/%s/%[1]s", message.Quote(in.ID), c.vars[0])
	}
	id := in.newID()
	done, err := h.PutDocument(ctx, c.vars[0]+"/"+id, document.Sign(in.Document, nil, in.newID), client.NoVersion)
	if err != nil {
		return createResult{}, err
	}
	c.setVersionHeaders(done.Rev, done.Hash)
	c.w.Header().Set("Location", "/v1/documents/"+c.vars[0]+"/"+id)
	return createResult{id, done}, nil
}

func decodeEdit(d *decoder) *client.DocumentEdit {
	b := d.rawBody()
	e, err := document.ParseRequest(b)
	d.check(err)
	if key, err := d.idempotencyKey(); d.check(err) && key != "" && e.ID == "" { // the document stores the edit's result under this id
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %x", key, sha256.Sum256(b)))
		e.ID = fmt.Sprintf("%x", sum[:16])
	}
	d.bindKey(string(b))
	return e
}

func patchDocument(ctx context.Context, c *call, h Heap, e *client.DocumentEdit) (done client.Edited, err error) {
	err = c.changeDocument(ctx, func(when uint64) (err error) {
		done, err = h.EditDocument(ctx, c.documentName(), e, when)
		return err
	})
	if err == nil {
		c.setVersionHeaders(done.Rev, done.Hash)
	}
	return done, err
}

func dropDocument(ctx context.Context, c *call, h Heap) error {
	return c.changeDocument(ctx, func(when uint64) error { return h.DropDocument(ctx, c.documentName(), when) })
}
