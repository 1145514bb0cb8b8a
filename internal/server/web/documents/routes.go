package documents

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
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

const maxDocumentBody = 8 << 20 // bytes; enough for the largest document or edit as indented JSON

type namespace struct {
	Name    string          `json:"name"`
	Pager   string          `json:"pager"`
	Options json.RawMessage `json:"options,omitempty"`

	// Only listings have these. The instances are those of a custom pager, and are absent while company 1 is unavailable.
	Placement *message.Placement `json:"placement,omitempty"`
	ServedBy  *string            `json:"served_by,omitempty"` // "" if no instance is active
	Standbys  []string           `json:"standbys,omitzero"`
}

type namespaceList struct {
	Namespaces []namespace `json:"namespaces"`
}

// documentPage is one page of a namespace's documents. Next is the start of the next page, and empty on the last.
type documentPage struct {
	Documents []client.DocumentRow `json:"documents"`
	Next      string               `json:"next"`
}

// documentFields are the fields of a document in a request. They include those that a read returns and a write may omit.
var documentFields = []input.Field{
	{
		Name:  "entries",
		Kind:  input.Any,
		About: "an array of objects. Each may have an _id and a _sig, which must change whenever the entry changes",
	},
	{Name: "_id", Kind: input.Text, About: "the document's id"},
	{Name: "_type", Kind: input.Text, About: "array, or hash if the entries are unordered"},
	{Name: "_head", Kind: input.Text, About: "the id of the first document in a linked list"},
	{Name: "_next", Kind: input.Text, About: "the id of the next document"},
	{Name: "_prev", Kind: input.Text, About: "the id of the previous document"},
	{Name: "_hash", Kind: input.Text, About: "ignored; the hash is computed from the document"},
	{Name: "__index", Kind: input.Any, About: "ignored; the index is computed from the entries"},
}

// createResult is the response to a POST, with the generated id.
type createResult struct {
	ID string `json:"id"`
	client.Edited
}

var documentCodes = []message.Code{
	message.Missing,
	message.Conflict,
	message.Rejected,
	message.PagerUnavailable,
	message.OutOfMemory,
}

// documentRoutes lists the routes of namespaces and documents. A namespace's pager is the setting that says how it stores its
// documents. See [web.Route] for the meaning of the fields.
func documentRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/namespaces",
			Name:    "listNamespaces",
			About:   "list the document namespaces. For a custom pager, served_by names the active instance and standbys the others",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.Listing(web.HandleSimple(listNamespaces)),
		},
		{
			Method:      "PUT",
			Path:        "/v1/namespaces/{ns}",
			Name:        "makeNamespace",
			About:       "create a namespace, or change its pager",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Keyed:       true,
			RequestName: "CreateNamespaceRequest",
			Body: []input.Field{
				{
					Name:    "pager",
					Kind:    input.Text,
					Example: `"cluster"`,
					About: "the pager, which determines how documents are stored: " +
						"cluster (the default), live, readonly, remote, sim or custom",
				},
				{Name: "options", Kind: input.Any, About: "an object with options for the pager"},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Taken, message.OutOfMemory, message.Unsupported},
			Handler: web.Handle(decodeNamespace, makeNamespace),
		},
		{
			Method:      "DELETE",
			Path:        "/v1/namespaces/{ns}",
			Name:        "dropNamespace",
			About:       "delete a namespace and all its documents",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Destructive: true,
			Keyed:       true,
			Status:      http.StatusNoContent,
			Codes:       []message.Code{message.Missing},
			Timeout:     web.MaxTimeout,
			Long:        true,
			Handler:     web.HandleAction(dropNamespace),
		},
		{
			Method:    "GET",
			Path:      "/v1/documents/{ns}",
			Name:      "listDocuments",
			About:     "list the documents in a namespace in id order, one page at a time. The ETag covers the ids and revs on the page",
			Scope:     web.ScopeRead,
			Role:      message.ReadOnly,
			Versioned: true,
			Query: []web.Param{
				{Name: "from", About: "the id or id prefix to start from"},
				{Name: "limit", About: "the maximum number of results, from 1 to 1000 (default 100)"},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Missing},
			Handler: web.Listing(web.Handle(decodePageLimit, listDocuments)),
		},
		{
			Method:      "POST",
			Path:        "/v1/documents/{ns}",
			Name:        "postDocument",
			About:       "create a document with a generated id, which is returned in the response body and the Location header",
			Scope:       web.ScopeEdit,
			Role:        message.ReadWrite,
			Keyed:       true,
			Receipts:    true,
			MaxBody:     maxDocumentBody,
			RequestName: "DocumentInput",
			Body:        documentFields,
			Status:      http.StatusCreated,
			Codes:       documentCodes,
			Handler:     web.Handle(decodeDocument, postDocument),
		},
		{
			Method:    "GET",
			Path:      "/v1/documents/{ns}/{id}",
			Name:      "getDocument",
			About:     "read a document. The ETag consists of its hash and version, and the Rev header contains the version alone",
			Scope:     web.ScopeRead,
			Role:      message.ReadOnly,
			Versioned: true,
			Status:    http.StatusOK,
			Response:  client.Document{},
			Codes:     documentCodes,
			Handler:   web.HandleRaw(getDocument),
		},
		{
			Method:      "PUT",
			Path:        "/v1/documents/{ns}/{id}",
			Name:        "putDocument",
			About:       "create or replace a document. A missing _id or _sig in an entry is generated",
			Scope:       web.ScopeEdit,
			Role:        message.ReadWrite,
			Keyed:       true,
			Versioned:   true,
			MaxBody:     maxDocumentBody,
			RequestName: "DocumentInput",
			Body:        documentFields,
			Status:      http.StatusOK,
			Codes:       documentCodes,
			Handler:     web.Handle(decodeDocument, putDocument),
		},
		{
			Method: "PATCH",
			Path:   "/v1/documents/{ns}/{id}",
			Name:   "patchDocument",
			About: "merge changes into a document. If it does not exist and rev is omitted, it is created. " +
				"In the response, met lists conflicts with changes that the caller had not seen, " +
				"and dropped lists the changes that could not be applied",
			Scope:       web.ScopeEdit,
			Role:        message.ReadWrite,
			Keyed:       true,
			Versioned:   true,
			MaxBody:     maxDocumentBody,
			RequestName: "DocumentEdit",
			Body: []input.Field{
				{
					Name:     "changes",
					Kind:     input.Any,
					Required: true,
					About: "an array of changes: [\"+\",at,entry], [\"-\",id], [\"M\",entry], [\">\",at,id], " +
						"[\"HEAD_M\",id] or [\"NEXT_M\",id]",
				},
				{Name: "rev", Kind: input.Revision, About: "the version of the document that the changes are based on"},
				{
					Name:  "changes_id",
					Kind:  input.Text,
					About: "a random string of up to 64 bytes that identifies the edit in events. To retry safely, send an Idempotency-Key",
				},
			},
			Status:  http.StatusOK,
			Codes:   documentCodes,
			Handler: web.Handle(decodeEdit, patchDocument),
		},
		{
			Method:    "DELETE",
			Path:      "/v1/documents/{ns}/{id}",
			Name:      "dropDocument",
			About:     "delete a document",
			Scope:     web.ScopeEdit,
			Role:      message.ReadWrite,
			Keyed:     true,
			Versioned: true,
			Status:    http.StatusNoContent,
			Codes:     documentCodes,
			Handler:   web.Handle(decodeDrop, dropDocument),
		},
	}
}

func namespaceOf(t message.Table) namespace {
	n := namespace{Name: t.Name} // a namespace is stored as a table that has a pager
	if t.Pager != nil {
		n.Pager, n.Options = t.Pager.Kind, t.Pager.Options
	}
	return n
}

func listNamespaces(ctx context.Context, c *web.Call, h web.Heap) (namespaceList, error) {
	all, err := h.Namespaces(ctx)
	var instances map[string]client.PagerInstances
	if slices.ContainsFunc(all, func(t message.Table) bool { return t.Pager.IsCustom() }) {
		// The instances are known from locks in company 1. If that is unavailable, the listing must still succeed in time, so
		// this lookup gets only a part of the timeout, and its error is ignored.
		ctx, cancel := context.WithTimeout(ctx, c.Timeout/4)
		defer cancel()
		instances, _ = h.PagerInstances(ctx)
	}

	out := namespaceList{make([]namespace, len(all))}
	for i, t := range all {
		row := &out.Namespaces[i]
		*row = namespaceOf(t)
		row.Placement = new(t.Placement())
		if instances != nil && t.Pager.IsCustom() {
			pager := instances[t.Name]
			row.ServedBy = &pager.Active
			row.Standbys = web.NonNil(pager.Standbys)
		}
	}
	return out, err
}

func decodeNamespace(d *web.Decoder) message.Pager {
	p := message.Pager{Options: slices.Clone(d.Fields()["options"]), Kind: d.Text("pager")}
	d.Check(d.RequireRole(p.Needs(), "the pager "+p.Kind)) // some kinds of pager need a higher role than the route
	d.BindKey(p.Kind, web.JSONText(p.Options))
	return p
}

func makeNamespace(ctx context.Context, c *web.Call, h web.Heap, p message.Pager) (namespace, error) {
	t, err := h.MakeNamespace(ctx, c.Vars[0], p)
	return namespaceOf(t), err
}

func dropNamespace(ctx context.Context, c *web.Call, h web.Heap) error {
	return h.DropNamespace(ctx, c.Vars[0])
}

func decodePageLimit(d *web.Decoder) int {
	return int(d.QueryNumber("limit", web.DefaultPage, 1, web.MaxPage))
}

func listDocuments(ctx context.Context, c *web.Call, h web.Heap, limit int) (documentPage, error) {
	rows, next, err := h.Documents(ctx, c.Vars[0], c.Query.Get("from"), limit)
	// Only a complete page gets an ETag. One that omits an unavailable company must not be reported as "not modified".
	if err == nil && listing.From(ctx).Err() == nil {
		tag := documents.PageETag(rows, next)
		// ReadAllowed sets the ETag, and evaluates If-None-Match. If it responds with 304, the returned page is not sent.
		_, err = c.ReadAllowed(web.Resource{Kind: "listing", Version: web.ImpossibleVersion, Tags: []string{tag}})
	}
	return documentPage{web.NonNil(rows), next}, err
}

// documentName returns NAMESPACE/ID from the path.
func documentName(c *web.Call) string { return c.Vars[0] + "/" + c.Vars[1] }

// setVersionHeaders sets the ETag and Rev headers.
func setVersionHeaders(c *web.Call, rev uint64, hash string) {
	c.W.Header().Set("ETag", documentETag(rev, hash))
	c.W.Header().Set(web.RevHeader, fmt.Sprint(rev))
}

func getDocument(c *web.Call) error {
	return c.WithMemory(func() (int, error) { return sendDocument(c) })
}

// sendDocument sends the document. If it cannot reserve the memory for that, it sends nothing and returns the size. WithMemory
// then waits for the memory, and calls it again.
func sendDocument(c *web.Call) (need int, err error) {
	ctx, cancel := c.Context()
	defer cancel()
	d, rev, err := c.Heap().Document(ctx, documentName(c))
	if err != nil {
		return 0, err
	}

	c.W.Header().Set(web.RevHeader, fmt.Sprint(rev))
	if ok, err := c.ReadAllowed(documentResource(d, rev)); !ok { // a precondition has failed; a 304 has already been sent
		return 0, err
	}

	const withIndex = true
	b := append(d.AppendJSON(nil, withIndex), '\n')
	if !c.TryKeep(len(b)) {
		return len(b), nil
	}
	return 0, web.WriteBody(c.W, http.StatusOK, "application/json", b)
}

// changeDocument changes the document in the path under the request's preconditions (If-Match and If-None-Match). It calls apply,
// perhaps more than once, with the version that the document must have.
func changeDocument(ctx context.Context, c *web.Call, apply func(ifVersion uint64) error) error {
	return c.Change(ctx, web.ConditionalChange{
		Kind:  "document",
		Apply: apply,
		Read: func() (web.Resource, error) {
			d, rev, err := c.Heap().Document(ctx, documentName(c))
			if err != nil {
				return web.Resource{}, err
			}
			return documentResource(d, rev), nil
		},
	})
}

// bindWithConditions identifies a keyed request by the arguments and by its conditional headers, such as If-Match. It returns
// what it has added to the arguments.
func bindWithConditions(d *web.Decoder, arguments ...any) (conditions []any) {
	conditions = d.ConditionsToBind(arguments...)
	d.BindKey(append(arguments, conditions...)...)
	return conditions
}

// idGenerator returns a generator of ids. With an Idempotency-Key it is deterministic, so that a retry gets the same ids. The key
// must be bound.
func idGenerator(d *web.Decoder) (func() string, error) {
	key, err := d.IdempotencyKey()
	if err != nil || key == "" {
		return client.NewDocumentID, err
	}

	n := 0
	// The nth id is a hash of the request and of n.
	seed := d.Seed()
	return func() string {
		n++
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %s %q %x %d", key, d.R.Method, d.R.URL.Path, seed, n))
		encoded := base32.StdEncoding.EncodeToString(sum[:])
		idLength := len(client.NewDocumentID())
		return strings.ToLower(encoded[:idLength])
	}, nil
}

// documentRequest is a document to store.
type documentRequest struct {
	*client.Document
	newID func() string // generates ids for it and its entries
}

func decodeDocument(d *web.Decoder) (in documentRequest) {
	b := d.RawBody()
	var err error
	in.Document, err = document.Parse(b)
	d.Check(err)
	bindWithConditions(d, web.JSONText(b))
	in.newID, err = idGenerator(d)
	d.Check(err)
	return in
}

func putDocument(ctx context.Context, c *web.Call, h web.Heap, in documentRequest) (done client.Edited, err error) {
	signed := document.Sign(in.Document, nil, in.newID) // gives each entry the _id and _sig that it lacks
	err = changeDocument(ctx, c, func(ifVersion uint64) (err error) {
		done, err = h.PutDocument(ctx, documentName(c), signed, ifVersion)
		return err
	})
	if err == nil {
		setVersionHeaders(c, done.Rev, done.Hash)
	}
	return done, err
}

// postDocument creates a document with a generated id.
func postDocument(ctx context.Context, c *web.Call, h web.Heap, in documentRequest) (createResult, error) {
	if in.ID != "" {
		return createResult{}, message.Errorf(message.InvalidArgument,
			"the document has the _id %s, but POST generates the id; nothing was changed; omit _id, or use PUT /v1/documents/%s/%[1]s",
			message.Quote(in.ID), c.Vars[0])
	}

	id := in.newID()
	signed := document.Sign(in.Document, nil, in.newID)                         // gives each entry the _id and _sig that it lacks
	done, err := h.PutDocument(ctx, c.Vars[0]+"/"+id, signed, client.NoVersion) // NoVersion: it must not exist yet
	if err != nil {
		return createResult{}, err
	}

	setVersionHeaders(c, done.Rev, done.Hash)
	c.W.Header().Set("Location", "/v1/documents/"+c.Vars[0]+"/"+id)
	return createResult{id, done}, nil
}

func decodeEdit(d *web.Decoder) *client.DocumentEdit {
	b := d.RawBody()
	e, err := document.ParseRequest(b)
	d.Check(err)
	conditions := bindWithConditions(d, web.JSONText(b))

	// The document stores an edit's result under the edit's id. For a keyed edit without one, derive an id that a retry gets too.
	key, err := d.IdempotencyKey()
	valid := d.Check(err)
	if valid && key != "" && e.ID == "" {
		identity := fmt.Appendf(nil, "%q %x", key, d.Seed())
		identity = fmt.Append(identity, conditions...)
		sum := sha256.Sum256(identity)
		e.ID = fmt.Sprintf("%x", sum[:16])
	}
	return e
}

func patchDocument(ctx context.Context, c *web.Call, h web.Heap, e *client.DocumentEdit) (done client.Edited, err error) {
	err = changeDocument(ctx, c, func(ifVersion uint64) (err error) {
		done, err = h.EditDocument(ctx, documentName(c), e, ifVersion)
		return err
	})
	if err == nil {
		setVersionHeaders(c, done.Rev, done.Hash)
	}
	return done, err
}

func decodeDrop(d *web.Decoder) web.None {
	none := web.NoBody(d)
	bindWithConditions(d)
	return none
}

func dropDocument(ctx context.Context, c *web.Call, h web.Heap, _ web.None) (web.None, error) {
	return web.None{}, changeDocument(ctx, c, func(ifVersion uint64) error {
		return h.DropDocument(ctx, documentName(c), ifVersion)
	})
}

// documentETag is the ETag of a document. The hash alone would not do, because different documents can share it; no two share a
// version.
func documentETag(rev uint64, hash string) string { return fmt.Sprintf(`"%s-%d"`, hash, rev) }

// documentResource returns what preconditions see of a document: its version, and the tags that If-Match may name. Besides the
// ETag, the hash alone is accepted as a tag, but only if it covers the document's whole content (document.HashCovers). Otherwise
// the hash goes into Ambiguous, so that an error can explain why it did not match.
func documentResource(d *client.Document, rev uint64) web.Resource {
	hash := client.DocumentHash(d)
	r := web.Resource{Kind: "document", Version: rev, Tags: []string{documentETag(rev, hash)}}
	bare := `"` + hash + `"`
	if document.HashCovers(d) {
		r.Tags = append(r.Tags, bare)
	} else {
		r.Ambiguous = bare
	}
	return r
}
