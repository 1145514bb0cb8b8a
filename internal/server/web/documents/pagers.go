package documents

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// maxPagerWait is how long one poll may wait for a call.
const maxPagerWait = time.Minute

// pagerCalls is the response to a poll.
type pagerCalls struct {
	Calls   []pagerCall     `json:"calls"`
	Cursor  string          `json:"cursor"`
	Options json.RawMessage `json:"options"`
	Reset   bool            `json:"reset"` // the cluster has lost track of the watched documents, so the pager must send their ids
}

// pagerCall is a client's request that waits for the pager. The pager names it by Handle when it answers.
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
	pagerCursor = input.Field{
		Name:  "cursor",
		Kind:  input.Text,
		About: "the cursor of the last response. Without it, all open calls are returned",
	}
	pagerWait = input.Field{
		Name:  "wait",
		Kind:  input.Duration,
		About: "how long to wait if there is no call, up to 1m (default 0s). It is added to the request's timeout",
	}
	pagerWatched = input.Field{
		Name:  "watched",
		Kind:  input.Any,
		About: "after a response with reset: the ids of up to 1000 documents that have had a watch call and no unwatch call",
	}

	// The document has no example, because one would replace the client's write with an empty document.
	pagerDocument = input.Field{Name: "document", Kind: input.Any, About: "the document to store. Its entries need no _id or _sig"}
	pagerRemove   = input.Field{
		Name:  "remove",
		Kind:  input.Bool,
		About: "if true, the document does not exist, and is removed from the cache",
	}
	pagerReject = input.Field{
		Name:  "reject",
		Kind:  input.Text,
		About: "refuse the request for this reason; its client gets the error rejected",
	}
	pagerError = input.Field{
		Name:  "error",
		Kind:  input.Text,
		About: "report a temporary failure; the client gets the error pager_unavailable",
	}
)

func pagerRoutes() []web.Route {
	token := []web.Param{{Name: "token", About: "the token that holds the lock pager:{ns}; required"}}
	codes := func(more ...message.Code) []message.Code { return append(more, message.Missing, message.Fenced) }
	return []web.Route{
		{
			Method:  "POST",
			Path:    "/v1/pagers/{ns}/calls",
			Name:    "pollPager",
			About:   "fetch the open calls to the namespace's custom pager",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Unkeyed: web.ChangesNothing,
			Query:   token,
			MaxBody: message.MaxData,
			Body:    []input.Field{pagerWait, pagerCursor, pagerWatched},
			Status:  http.StatusOK,
			Codes:   codes(),
			Handler: web.Handle(decodePoll, pollPager),
		},
		{
			Method:  "PUT",
			Path:    "/v1/pagers/{ns}/calls/{handle}",
			Name:    "answerPager",
			About:   "answer a call with at most one field. An empty object accepts a write, or keeps what is cached",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Unkeyed: "only the first answer to a call counts, so it is always safe to retry",
			Query:   token,
			MaxBody: maxDocumentBody,
			Body:    []input.Field{pagerReject, pagerError, pagerDocument, pagerRemove},
			Status:  http.StatusNoContent,
			Codes:   codes(message.TooOld),
			Handler: web.Handle(decodeAnswer, answerPager),
		},
		{
			Method:      "PUT",
			Path:        "/v1/pagers/{ns}/documents/{id}",
			Name:        "pushDocument",
			About:       "store the pager's version of a document. If the content is unchanged, watchers get no event",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Keyed:       true,
			Query:       token,
			MaxBody:     maxDocumentBody,
			RequestName: "DocumentInput",
			Body:        documentFields,
			Status:      http.StatusOK,
			Codes:       codes(message.OutOfMemory),
			Handler:     web.Handle(decodePush, pushDocument),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/pagers/{ns}/documents/{id}",
			Name:    "evictDocument",
			About:   "remove a document from the cache, if it is there",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			Query:   token,
			Status:  http.StatusNoContent,
			Codes:   codes(),
			Handler: web.Handle(decodeEvict, evictDocument),
		},
	}
}

// pagerToken returns the token in the query. It is the fencing token of the pager's lock, and not a bearer token.
func pagerToken(d *web.Decoder) uint64 {
	token, err := strconv.ParseUint(d.Query.Get("token"), 10, 64)
	if err != nil {
		d.Invalidf("missing or invalid parameter token: acquire the lock %s, and add ?token= and its token",
			message.Quote(message.PagerLock(d.Vars[0])))
	}
	return token
}

type pollRequest struct {
	token uint64
	client.PagerPoll
}

func decodePoll(d *web.Decoder) (in pollRequest) {
	defer d.ReleaseMemory() // a poll may wait for a minute, and must not hold memory meanwhile
	d.AllowEmptyBody()
	if v := d.Fields()["watched"]; v != nil {
		_, withinLimit := input.Elements(v, paging.MaxIDs)
		valid := withinLimit && json.Unmarshal(v, &in.Watched) == nil
		if !valid {
			d.Invalidf(`"watched" must be an array of up to %d document ids; send any others with the next poll`, paging.MaxIDs)
		}
	}

	in.Wait = d.Duration("wait", 0, maxPagerWait)
	in.Cursor = d.Text("cursor")
	in.token = pagerToken(d)
	d.Timeout += in.Wait // waiting for a call does not count against the request's timeout
	return in
}

func pollPager(ctx context.Context, c *web.Call, h web.Heap, in pollRequest) (pagerCalls, error) {
	if err := c.BeginStream(); err != nil { // a long poll counts as a stream, and not as an open request
		return pagerCalls{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.Stopping(), cancel)() // ends the poll when the server shuts down

	batch, err := h.PollPager(ctx, c.Vars[0], in.token, in.PagerPoll)
	if err != nil && c.Stopping().Err() != nil {
		err = web.ErrStopping
	}
	if err != nil {
		return pagerCalls{}, err
	}

	out := pagerCalls{
		Calls:   make([]pagerCall, len(batch.Calls)),
		Cursor:  batch.Cursor,
		Options: batch.Options,
		Reset:   batch.Reset,
	}
	for i, call := range batch.Calls {
		out.Calls[i] = pagerCall{
			ID:       call.ID,
			Handle:   call.Handle,
			Kind:     string(call.Kind),
			Document: call.Document,
			LeftMS:   max(time.Until(call.Deadline).Milliseconds(), 0),
			Cached:   call.Cached,
			Proposed: call.Proposed,
			Changes:  call.Changes(),
		}
	}
	return out, nil
}

// pagerUpdate is what a pager sends about a document: the results of a client.PagerHandler, or a version that it pushes.
type pagerUpdate struct {
	token    uint64
	document *client.Document
	refusal  error // rejects the call, reports a failure, or says that the document does not exist
}

func decodeAnswer(d *web.Decoder) (in pagerUpdate) {
	switch {
	case len(d.Fields()) > 1:
		d.Invalidf("an answer can have only one of the fields document, remove, reject and error; the call is still open")
	case d.Has("document"):
		var err error
		in.document, err = document.Parse(d.Fields()["document"])
		d.Check(err)
	case d.Has("reject"):
		in.refusal = client.Reject("%s", d.Text("reject"))
	case d.Has("error"):
		in.refusal = errors.New(d.Text("error"))
	case d.Flag("remove"):
		in.refusal = client.ErrNoDocument
	}
	in.token = pagerToken(d)
	return in
}

func answerPager(ctx context.Context, c *web.Call, h web.Heap, in pagerUpdate) (web.None, error) {
	return web.None{}, h.AnswerPager(ctx, c.Vars[0], in.token, c.Vars[1], in.document, in.refusal)
}

func decodePush(d *web.Decoder) pagerUpdate {
	b := d.RawBody()
	parsed, err := document.Parse(b)
	d.Check(err)
	in := pagerUpdate{token: pagerToken(d), document: parsed}
	d.BindKey(in.token, web.JSONText(b))
	return in
}

func pushDocument(ctx context.Context, c *web.Call, h web.Heap, in pagerUpdate) (client.Edited, error) {
	return h.PushDocument(ctx, documentName(c), in.token, in.document)
}

func decodeEvict(d *web.Decoder) uint64 {
	web.NoBody(d)
	token := pagerToken(d)
	d.BindKey(token, web.JSONText(nil)) // the same arguments as in decodePush, with an empty body
	return token
}

func evictDocument(ctx context.Context, c *web.Call, h web.Heap, token uint64) (web.None, error) {
	_, err := h.PushDocument(ctx, documentName(c), token, nil) // a nil document removes it from the cache
	return web.None{}, err
}
