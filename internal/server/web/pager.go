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
	pagerCursor  = field{"cursor", text, may, "the cursor of the last response. Without it, all open calls are returned"}
	pagerWait    = field{"wait", duration, may, "how long to wait if there is no call, up to 1m (default 0s). It is added to the request's timeout"}
	pagerWatched = field{"watched", anything, may, "after a response with reset: the ids of up to 1000 documents that have had a watch call and no unwatch call"}

	pagerDocument = field{"document", anything, may, "the document to store. Its entries need no _id or _sig"}
	pagerRemove   = field{"remove", flag, may, "if true, the document does not exist, and is removed from the cache"}
	pagerReject   = field{"reject", text, may, "refuse the request for this reason; its client gets the error rejected"}
	pagerError    = field{"error", text, may, "report a temporary failure; the client gets the error pager_unavailable"}
)

func pagerRoutes() []route {
	token := []param{{"token", "the token that holds the lock pager:{ns}; required"}}
	codes := func(more ...message.Code) []message.Code { return append(more, message.Missing, message.Fenced) }
	return []route{
		{method: "POST", path: "/v1/pagers/{ns}/calls", name: "pollPager", scope: full, unkeyed: changesNothing, most: message.MaxData,
			about: "fetch the open calls to the namespace's custom pager",
			query: token, body: []field{pagerWait, pagerCursor, pagerWatched},
			status: http.StatusOK, answer: pagerCalls{}, codes: codes(), handle: (*call).pollPager},
		{method: "PUT", path: "/v1/pagers/{ns}/calls/{handle}", name: "answerPager", scope: full, unkeyed: firstAnswer, most: mostDocument,
			about: "answer a call with at most one field. An empty object accepts a write, or keeps what is cached",
			query: token, body: []field{pagerReject, pagerError, pagerDocument, pagerRemove},
			status: http.StatusNoContent, codes: codes(message.TooOld), handle: (*call).answerPager},
		{method: "PUT", path: "/v1/pagers/{ns}/documents/{id}", name: "pushDocument", scope: full, keyed: true, most: mostDocument,
			about: "store the pager's version of a document. If the content is unchanged, watchers get no event",
			query: token, body: documentFields,
			status: http.StatusOK, answer: client.Edited{}, codes: codes(message.OutOfMemory), handle: (*call).pushDocument},
		{method: "DELETE", path: "/v1/pagers/{ns}/documents/{id}", name: "evictDocument", scope: full, keyed: true,
			about: "remove a document from the cache, if it is there", query: token,
			status: http.StatusNoContent, codes: codes(), handle: (*call).evictDocument},
	}
}

// pagerToken returns the token in the query.
func (c *call) pagerToken() (uint64, error) {
	token, err := strconv.ParseUint(c.query.Get("token"), 10, 64)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument, "missing or invalid parameter token: acquire the lock %s, and add ?token= and its token", message.Quote(message.PagerLock(c.vars[0])))
	}
	return token, nil
}

// pagerPoll reads the body of a poll, which may be empty.
func (c *call) pagerPoll() (p client.PagerPoll, err error) {
	if c.r.ContentLength == 0 {
		return p, nil
	}
	got, release, err := c.members()
	if err != nil {
		return p, err
	}
	defer release()
	if v := got[pagerWatched.name]; v != nil {
		if _, ok := elements(v, paging.MaxIDs); !ok || json.Unmarshal(v, &p.Watched) != nil {
			return p, message.Errorf(message.InvalidArgument, `"watched" must be an array of up to %d document ids; send any others with the next poll`, paging.MaxIDs)
		}
	}
	if p.Wait, err = pagerWait.duration(got, 0, 0, maxPagerWait); err != nil || got[pagerCursor.name] == nil {
		return p, err
	}
	cursor, err := pagerCursor.string(got)
	p.Cursor = string(cursor)
	return p, err
}

func (c *call) pollPager() error {
	p, err := c.pagerPoll()
	if err != nil {
		return err
	}
	token, err := c.pagerToken()
	if err != nil {
		return err
	}
	end, err := c.beginStream()
	if err != nil {
		return err
	}
	defer end()
	c.timeout += p.Wait
	ctx, cancel := c.context()
	defer cancel()
	defer context.AfterFunc(c.s.streams.ctx, cancel)()
	b, err := c.s.cfg.Heap.PollPager(ctx, c.vars[0], token, p)
	if err != nil && c.s.streams.ctx.Err() != nil {
		return errStopping
	}
	if err != nil {
		return err
	}
	out := pagerCalls{make([]pagerCall, len(b.Calls)), b.Cursor, b.Options, b.Reset}
	for i, x := range b.Calls {
		out.Calls[i] = pagerCall{x.ID, x.Handle, string(x.Kind), x.Document, max(time.Until(x.Deadline).Milliseconds(), 0), x.Cached, x.Proposed, x.Changes()}
	}
	return c.json(http.StatusOK, out)
}

// pagerAnswer is the results of a client.PagerHandler.
type pagerAnswer struct {
	document *client.Document
	refusal  error
}

func parsePagerAnswer(got members) (a pagerAnswer, err error) {
	var reason []byte
	switch remove := got[pagerRemove.name]; {
	case len(got) > 1:
		err = message.Errorf(message.InvalidArgument, "an answer can have only one of the fields document, remove, reject and error; the call is still open")
	case got[pagerDocument.name] != nil:
		a.document, err = document.Parse(got[pagerDocument.name])
	case got[pagerReject.name] != nil:
		reason, err = pagerReject.string(got)
		a.refusal = client.Reject("%s", reason)
	case got[pagerError.name] != nil:
		reason, err = pagerError.string(got)
		a.refusal = errors.New(string(reason))
	case string(remove) == "true":
		a.refusal = client.ErrNoDocument
	case remove != nil && string(remove) != "false":
		err = pagerRemove.wrong(remove)
	}
	return a, err
}

func (c *call) answerPager() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	a, err := parsePagerAnswer(got)
	if err != nil {
		return err
	}
	token, err := c.pagerToken()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := c.s.cfg.Heap.AnswerPager(ctx, c.vars[0], token, c.vars[1], a.document, a.refusal); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}

// push stores d, or removes the document if d is nil. body is what d was parsed from.
func (c *call) push(d *client.Document, body []byte) (client.Edited, error) {
	token, err := c.pagerToken()
	if err != nil {
		return client.Edited{}, err
	}
	heap, err := c.heap(token, string(body))
	if err != nil {
		return client.Edited{}, err
	}
	ctx, cancel := c.context()
	defer cancel()
	return heap.PushDocument(ctx, c.documentName(), token, d)
}

func (c *call) pushDocument() error {
	b, release, err := c.body()
	if err != nil {
		return err
	}
	defer release()
	d, err := document.Parse(b)
	if err != nil {
		return err
	}
	done, err := c.push(d, b)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, done)
}

func (c *call) evictDocument() error {
	if _, err := c.object(); err != nil {
		return err
	}
	if _, err := c.push(nil, nil); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}
