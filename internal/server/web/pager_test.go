package web

import (
	"context"
	"encoding/json"

	"dmalloc/client"
)

// fakePagers has one call. client/pagers/integration tests the routes against a cluster.
type fakePagers struct{}

func (fakePagers) PollPager(_ context.Context, _ string, _ uint64, p client.PagerPoll) (client.PagerBatch, error) {
	after := &client.Document{ID: "a", Entries: []client.DocumentEntry{{ID: "x", Sig: "1"}}}
	return client.PagerBatch{Cursor: p.Cursor + "+", Options: json.RawMessage(`{"k":1}`),
		Calls: []*client.PagerCall{{ID: "i", Handle: "h", Kind: client.PagerEdit, Document: "a", Cached: &client.Document{ID: "a"}, Proposed: after}}}, nil
}

func (fakePagers) AnswerPager(context.Context, string, uint64, string, *client.Document, error) error {
	return nil
}

func (fakePagers) PushDocument(_ context.Context, _ string, token uint64, _ *client.Document) (client.Edited, error) {
	return client.Edited{Rev: token, Hash: "1"}, nil
}

var goodPagerRequests = []goodRequest{
	{"pollPager", "POST", "/v1/pagers/news/calls?token=7", `{"cursor":"c","wait":"1m","watched":["a"]}`, 200,
		`{"calls":[{"id":"i","handle":"h","kind":"edit","document":"a","ms_left":0,"cached":{…"changes":[["+",0,{"_id":"x","_sig":"1"}]]}],"cursor":"c+","options":{"k":1},"reset":false}`},
	{"answerPager", "PUT", "/v1/pagers/news/calls/h?token=7", `{"document":{"entries":[{"text":"a"}]}}`, 204, ""},
	{"pushDocument", "PUT", "/v1/pagers/news/documents/a?token=7", `{"entries":[]}`, 200, `{"rev":"7","hash":"1"}`},
	{"evictDocument", "DELETE", "/v1/pagers/news/documents/a?token=7", "", 204, ""},
}
