package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// entry is the body of a document's entry.
type entry struct {
	N uint64 `json:"n"`
}

// sum returns the value of a document: the sum of its entries.
func sum(entries []entry, rev uint64) reply {
	a := reply{version: rev}
	for _, e := range entries {
		a.values[0] += e.N
	}
	return a
}

// makeDocuments returns the setup of a namespace with the given kind of pager, or "" for none.
func makeDocuments(pager string) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		for i, c := range r.addCells(documentCell, "d", keysPerTable) {
			c.live = pager == message.PagerLive   // its changes are acknowledged before they are replicated
			c.permanent = pager == "" && i%3 == 2 // no request removes it
		}
		_, err := r.heaps[0].MakeNamespace(ctx, r.object, message.Pager{Kind: pager})
		return err
	}
}

// path is the full name of a document.
func (r *run) path(c *cell) string { return r.object + "/" + c.name }

func getDocument(r *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:     "get",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			d, rev, err := h.Document(ctx, r.path(c))
			if err != nil {
				return reply{}, err
			}
			entries := make([]entry, len(d.Entries))
			for i := 0; i < len(entries) && err == nil; i++ {
				err = json.Unmarshal(d.Entries[i].Body, &entries[i])
			}
			return sum(entries, rev), err
		},
		viaHTTP: newHTTP("GET /v1/documents/%s", r.path(c)).
			withParser(func(x *response) reply { return sum(x.Entries, x.number("Rev")) }),
	}
}

// listDocument finds out from a listing whether a document exists, and its version. A listing does not show the document's
// value. So if the document exists, the reply has the code Taken, which the history records as "the cell did not hold 0".
func listDocument(r *run, c *cell, _ *rand.Rand) *request {
	found := func(rows []client.DocumentRow) reply {
		if len(rows) == 0 || rows[0].ID != c.name {
			return reply{}
		}
		return reply{code: message.Taken, version: rows[0].Rev}
	}
	return &request{
		name:     "list",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{message.Taken: mismatch},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			rows, _, err := h.Documents(ctx, r.object, c.name, 2)
			return found(rows), err
		},
		viaHTTP: newHTTP("GET /v1/documents/%s?from=%s&limit=2", r.object, c.name).
			withParser(func(x *response) reply { return found(x.Documents) }),
	}
}

func putDocument(r *run, c *cell, _ *rand.Rand) *request {
	v := r.value()
	return &request{
		name:  "put",
		cells: []*cell{c},
		op:    history.Op{Do: history.Write, Arg: v},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			d := &client.Document{Entries: []client.DocumentEntry{{Body: message.JSON(entry{v})}}}
			return acknowledged(h.PutDocument(ctx, r.path(c), d, client.AnyVersion))
		},
		viaHTTP: newHTTP("PUT /v1/documents/%s", r.path(c)).withBody(`{"entries":[{"n":%d}]}`, v),
	}
}

// appendEntry inserts an entry without an ID, so a second execution would insert a second one. An edit of a permanent document has
// an ID, which the watchers must receive.
func appendEntry(r *run, c *cell, _ *rand.Rand) *request {
	v := r.value()
	var id, field string
	if c.permanent {
		id = fmt.Sprint("edit", v)
		field = fmt.Sprintf(`"changes_id":%q,`, id)
	}

	answered := func(err error) reply { // records an acknowledged edit for the watchers' check
		r.mu.Lock()
		defer r.mu.Unlock()
		if err == nil && c.permanent {
			c.edits = append(c.edits, id)
		}
		return reply{}
	}

	return &request{
		name:  "insert an entry",
		cells: []*cell{c},
		op:    history.Op{Do: history.Add, Arg: v, Blind: true},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			added := client.DocumentEntry{Body: message.JSON(entry{v})}
			insert := client.DocumentChange{Kind: client.DocumentInsert, Entry: added}
			edit := &client.DocumentEdit{ID: id, Changes: []client.DocumentChange{insert}}
			_, err := h.EditDocument(ctx, r.path(c), edit, client.AnyVersion)
			return answered(err), err
		},
		viaHTTP: newHTTP("PATCH /v1/documents/%s", r.path(c)). // the change ["+",0,BODY] inserts an entry at index 0
									withBody(`{%s"changes":[["+",0,{"n":%d}]]}`, field, v).
									withParser(func(*response) reply { return answered(nil) }),
	}
}

func dropDocument(r *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:     "delete",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Write},
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.DropDocument(ctx, r.path(c), client.AnyVersion)
		},
		viaHTTP: newHTTP("DELETE /v1/documents/%s", r.path(c)),
	}
}

// servePager runs a custom pager that accepts every write, once on each shared client, so that one serves as a standby. The
// pagers store nothing, so the cluster's copy of a document is the only one.
func servePager(r *run) {
	for _, h := range r.heaps {
		accept := func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
			if c.Kind == client.PagerDelete { // make a nested read, which calls the pager because its document does not exist
				if _, _, err := h.Document(ctx, r.object+"/absent"); message.CodeOf(err) != message.Missing {
					return nil, err
				}
			}
			return nil, nil
		}

		config := client.PagerConfig{Write: accept, TTL: time.Second, Log: slog.New(slog.DiscardHandler)}
		pager := h.NewPager(r.object, config)
		r.servers.Go(func() {
			for ok := true; ok; ok = wait.Sleep(r.serving, time.Second) { // start it again after an error, until the Set closes
				if err := pager.Serve(r.serving); err != nil && message.CodeOf(err) != message.OutOfMemory {
					r.addFinding(history.Defect, "the pager stopped: %v", err)
				}
			}
		})
	}
}
