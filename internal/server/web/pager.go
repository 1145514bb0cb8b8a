package web

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/document"
	"dmalloc/internal/core/paging"
	"dmalloc/message"
)

// maxPagerWait is how long one poll may wait for a call.
const maxPagerWait = time.Minute

// Pagers is what HTTP needs of custom pagers.
type Pagers interface {
	PollPager(ctx context.Context, ns string, token uint64, p client.PagerPoll) (client.PagerBatch, error)
	AnswerPager(ctx context.Context, ns string, token uint64, handle string, d *client.Document, refusal error) error
	PushDocument(ctx context.Context, name string, token uint64, d *client.Document) (client.Edited, error)
}

// pagerCalls is the response to a poll.
type pagerCalls struct {
	Calls   []pagerCall     `json:"calls"`
	Cursor  string          `json:"cursor"`
	Options json.RawMessage `json:"options"`
	Reset   bool            `json:"reset"`
}

type pagerCall struct {
	ID       string                  `json:"id"`
	Handle   string                  `json:"handle"`
	Kind     string                  `json:"kind"`
	Document string                  `json:"document"`
	LeftMS   int64                   `json:"ms_left"`
	Cached   *client.Document        `json:"cached,omitempty"`
	Proposed *client.Document        `json:"proposed,omitempty"`
	Changes  []client.DocumentChange `json:"changes,omitempty"`
}

var (
	pagerCursor  = field{name: "cursor", kind: Text, about: "the cursor of the last response. Without it, all open calls are returned"}
	pagerWait    = field{name: "wait", kind: Duration, about: "how long to wait if there is no call, up to 1m (default 0s). It is added to the request's timeout"}
	pagerWatched = field{name: "watched", kind: Any, about: "after a response with reset: the ids of up to 1000 documents that have had a watch call and no unwatch call"}

	// The document has no example, because one would replace the client's write with an empty document.
	pagerDocument = field{name: "document", kind: Any, about: "the document to store. Its entries need no _id or _sig"}
	pagerRemove   = field{name: "remove", kind: Bool, about: "if true, the document does not exist, and is removed from the cache"}
	pagerReject   = field{name: "reject", kind: Text, about: "refuse the request for this reason; its client gets the error rejected"}
	pagerError    = field{name: "error", kind: Text, about: "report a temporary failure; the client gets the error pager_unavailable"}
)

func pagerRoutes() []route {
	token := []param{{"token", "the token that holds the lock pager:{ns}; required"}}
	codes := func(more ...message.Code) []message.Code { return append(more, message.Missing, message.Fenced) }
	return []route{
		{method: "POST", path: "/v1/pagers/{ns}/calls", name: "pollPager", scope: scopeFull, role: message.ReadWrite, unkeyed: changesNothing, maxBody: message.MaxData,
			about: "fetch the open calls to the namespace's custom pager",
			query: token, body: []field{pagerWait, pagerCursor, pagerWatched},
			status: http.StatusOK, codes: codes(), handler: handle(decodePoll, pollPager)},
		{method: "PUT", path: "/v1/pagers/{ns}/calls/{handle}", name: "answerPager", scope: scopeFull, role: message.ReadWrite, unkeyed: "only the first answer to a call counts, so it is always safe to retry",
			maxBody: maxDocumentBody,
			about:   "answer a call with at most one field. An empty object accepts a write, or keeps what is cached",
			query:   token, body: []field{pagerReject, pagerError, pagerDocument, pagerRemove},
			status: http.StatusNoContent, codes: codes(message.TooOld), handler: handle(decodeAnswer, answerPager)},
		{method: "PUT", path: "/v1/pagers/{ns}/documents/{id}", name: "pushDocument", scope: scopeFull, role: message.ReadWrite, keyed: true, maxBody: maxDocumentBody,
			about: "store the pager's version of a document. If the content is unchanged, watchers get no event",
			query: token, body: documentFields,
			requestName: "DocumentInput", status: http.StatusOK, codes: codes(message.OutOfMemory), handler: handle(decodePush, pushDocument)},
		{method: "DELETE", path: "/v1/pagers/{ns}/documents/{id}", name: "evictDocument", scope: scopeFull, role: message.ReadWrite, keyed: true,
			about: "remove a document from the cache, if it is there", query: token,
			status: http.StatusNoContent, codes: codes(), handler: handle(decodeEvict, evictDocument)},
	}
}

// pagerToken returns the token in the query.
func pagerToken(d *decoder) uint64 {
	token, err := strconv.ParseUint(d.query.Get("token"), 10, 64)
	if err != nil {
		d.invalidf("missing or invalid parameter token: acquire the lock %s, and add ?token= and its token", message.Quote(message.PagerLock(d.vars[0])))
	}
	return token
}

type pollRequest struct {
	token uint64
	client.PagerPoll
}

func decodePoll(d *decoder) (in pollRequest) {
	defer d.releaseMemory() // a waiting poll must hold none
	d.allowEmptyBody()
	if v := d.fields()["watched"]; v != nil {
		if _, ok := elements(v, paging.MaxIDs); !ok || json.Unmarshal(v, &in.Watched) != nil {
			d.invalidf(`"watched" must be an array of up to %d document ids; send any others with the next poll`, paging.MaxIDs)
		}
	}
	in.Wait, in.Cursor, in.token = d.duration("wait", 0, maxPagerWait), d.text("cursor"), pagerToken(d)
	d.timeout += in.Wait
	return in
}

func pollPager(ctx context.Context, c *call, h Heap, in pollRequest) (pagerCalls, error) {
	if err := c.beginStream(); err != nil {
		return pagerCalls{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.stopping(), cancel)()
	b, err := h.PollPager(ctx, c.vars[0], in.token, in.PagerPoll)
	if err != nil && c.stopping().Err() != nil {
		err = errStopping
	}
	if err != nil {
		return pagerCalls{}, err
	}
	out := pagerCalls{make([]pagerCall, len(b.Calls)), b.Cursor, b.Options, b.Reset}
	for i, x := range b.Calls {
		out.Calls[i] = pagerCall{x.ID, x.Handle, string(x.Kind), x.Document, max(time.Until(x.Deadline).Milliseconds(), 0), x.Cached, x.Proposed, x.Changes()}
	}
	return out, nil
}

// pagerUpdate is what a pager sends about a document: the results of a client.PagerHandler, or a version that it pushes.
type pagerUpdate struct {
	token    uint64
	document *client.Document
	refusal  error
}

func decodeAnswer(d *decoder) (in pagerUpdate) {
	switch {
	case len(d.fields()) > 1:
		d.invalidf("an answer can have only one of the fields document, remove, reject and error; the call is still open")
	case d.has("document"):
		var err error
		in.document, err = document.Parse(d.fields()["document"])
		d.check(err)
	case d.has("reject"):
		in.refusal = client.Reject("%s", d.text("reject"))
	case d.has("error"):
		in.refusal = errors.New(d.text("error"))
	case d.flag("remove"):
		in.refusal = client.ErrNoDocument
	}
	in.token = pagerToken(d)
	return in
}

func answerPager(ctx context.Context, c *call, h Heap, in pagerUpdate) (none, error) {
	return none{}, h.AnswerPager(ctx, c.vars[0], in.token, c.vars[1], in.document, in.refusal)
}

func decodePush(d *decoder) pagerUpdate {
	b := d.rawBody()
	parsed, err := document.Parse(b)
	d.check(err)
	in := pagerUpdate{token: pagerToken(d), document: parsed}
	d.bindKey(in.token, string(b))
	return in
}

func pushDocument(ctx context.Context, c *call, h Heap, in pagerUpdate) (client.Edited, error) {
	return h.PushDocument(ctx, c.documentName(), in.token, in.document)
}

func decodeEvict(d *decoder) uint64 {
	noBody(d)
	token := pagerToken(d)
	d.bindKey(token, "") // like a push without a body
	return token
}

func evictDocument(ctx context.Context, c *call, h Heap, token uint64) (none, error) {
	_, err := h.PushDocument(ctx, c.documentName(), token, nil)
	return none{}, err
}
