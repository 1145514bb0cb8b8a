package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file has the workloads of tables, in which each cell is a key. Functions such as makeKeys set a workload up. Functions
// with the parameters (run, cell, rng) are builders, and return nil if their request is not possible now. A request's refusals
// say what each error proves:
//
//	absent    the key did not exist
//	mismatch  the key did not have the value that the swap expected
//	noEffect  only that the request has changed nothing

const (
	keysPerTable  = 12
	recreateEvery = 2 * time.Second // the shortest time between two drops of a table
)

func makeTable(ctx context.Context, h *client.Heap, name, keys, values string) error {
	_, err := h.MakeTable(ctx, message.Table{Name: name, Key: keys, Types: []json.RawMessage{message.JSON(values)}})
	return err
}

func makeKeys(ctx context.Context, r *run) error {
	r.addCells(keyCell, "k", keysPerTable)
	return makeTable(ctx, r.heaps[0], r.object, "text", "int")
}

// makeCrowded surrounds the cells with idle keys, so that successive snapshots share parts of the index.
func makeCrowded(ctx context.Context, r *run) error {
	err := makeKeys(ctx, r)
	for _, c := range r.cells {
		// Put 80 neighbors without a TTL, and then the cell's first value.
		err = cmp.Or(err, r.putNeighbors(ctx, c.name+"-", 80, 0), r.preset(ctx, putKey(r, c, nil)))
	}
	return err
}

// putNeighbors puts n keys that have a prefix followed by a number.
func (r *run) putNeighbors(ctx context.Context, prefix string, n int, ttl time.Duration) error {
	puts := make([]tables.Put, n)
	for i := range puts {
		puts[i] = tables.Put{Key: fmt.Sprint(prefix, i), Value: decimal(1), TTL: ttl}
	}
	_, err := r.heaps[0].TablePutBatch(ctx, r.object, puts)
	return err
}

// makeScratch creates a table for scenarios. Its cells only limit how many of them run at once.
func makeScratch(ctx context.Context, r *run) error {
	r.addCells(keyCell, "k", 3)
	return makeTable(ctx, r.heaps[0], r.object, "text", "int")
}

// makeRecreated is makeKeys for a table that is dropped now and then, and so may be placed differently each time.
func makeRecreated(ctx context.Context, r *run) error {
	err := makeKeys(ctx, r)
	for _, c := range r.cells {
		c.dropped = true
		c.roams = true // the recovery of any company may affect it
	}
	return err
}

func makeKeysAndWords(ctx context.Context, r *run) error {
	return cmp.Or(makeKeys(ctx, r), makeWords(ctx, r))
}

// versionOf reads the version from an ETag.
func versionOf(x *response) uint64 { return parseNumber([]byte(x.etag)).values[0] }

func getKey(r *run, c *cell, _ *rand.Rand) *request {
	row := func(value []byte, version uint64) reply {
		a := parseNumber(value)
		a.version = version
		return a
	}
	return &request{
		name:     "get",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.TableGet(ctx, r.object, c.name)
			return row(x.Value, x.Version), err
		},
		viaHTTP: newHTTP("GET /v1/tables/%s/%s", r.object, c.name).
			withParser(func(x *response) reply { return row(x.body, versionOf(x)) }),
	}
}

// put makes a request that puts a new value. when is the condition: the version that the key must have, or a special value such
// as client.AnyVersion. The refusal Missing means that the table has been dropped.
func put(r *run, c *cell, name string, when uint64, ttl time.Duration) *request {
	v := r.value()
	op := history.Op{Do: history.Write, Arg: v, Blind: true}
	change := client.TxChange{Kind: client.TxPut, Data: decimal(v), TTL: ttl}
	q := r.keyRequest(name, c, op, change, when)
	q.refusals[message.Missing] = noEffect // replaces keyRequest's default, because here it says nothing about the key's value
	return q
}

// keyRequest makes a request for one change of a key under a condition. The default table is the workload's.
func (r *run) keyRequest(name string, c *cell, op history.Op, x client.TxChange, when uint64) *request {
	x.Table = cmp.Or(x.Table, r.object)
	x.Key = c.name
	return &request{
		name:     name,
		cells:    []*cell{c},
		op:       op,
		ttl:      max(x.TTL, 0),                                     // client.KeepTTL is negative
		refusals: map[message.Code]meaning{message.Missing: absent}, // the refusal shows that the key did not exist
		viaHTTP:  keyOverHTTP(x, when),
		lookedUp: true, // the directory remembers its idempotency key, so not even a rollback lets a repeat take effect
		viaGo: func(ctx context.Context, h *client.Heap) (_ reply, err error) {
			var row client.TableRow
			switch {
			case x.Kind == client.TxIncrement:
				_, err = h.TableIncrement(ctx, x.Table, x.Key, int64(x.Delta), x.TTL)
			case x.Kind == client.TxRemove:
				err = h.TableRemove(ctx, x.Table, x.Key, when)
			case x.Kind == client.TxExpire:
				err = h.TableExpire(ctx, x.Table, x.Key, when, x.TTL)
			case x.Kind == client.TxPersist:
				err = h.TablePersist(ctx, x.Table, x.Key, when)
			case x.TTL == 0: // this case and the next are puts
				row, err = h.TablePut(ctx, x.Table, x.Key, x.Data, when)
			default:
				row, err = h.TablePutTTL(ctx, x.Table, x.Key, x.Data, when, x.TTL)
			}
			return reply{version: row.Version}, err
		},
	}
}

// keyOverHTTP returns the HTTP form of a change of a key under the condition when.
func keyOverHTTP(x client.TxChange, when uint64) httpRequest {
	path := "/v1/tables/" + x.Table + "/" + x.Key
	var q httpRequest
	switch x.Kind {
	case client.TxPut:
		q = newHTTP("PUT %s%s", path, formatTTL("?ttl=%s", x.TTL)).
			withBody("%s", x.Data).
			withParser(func(x *response) reply { return reply{version: versionOf(x)} })
	case client.TxIncrement:
		q = newHTTP("POST %s/increment", path).withBody(`{"delta":%d%s}`, int64(x.Delta), formatTTL(`,"ttl":%q`, x.TTL))
	case client.TxRemove:
		q = newHTTP("DELETE %s", path)
	case client.TxExpire:
		q = newHTTP("PUT %s/ttl", path).withBody(`{"ttl":%q}`, x.TTL)
	case client.TxPersist:
		q = newHTTP("DELETE %s/ttl", path)
	}

	switch when {
	case client.AnyVersion:
		return q
	case client.NoVersion:
		return q.withHeader("If-None-Match", "*")
	case client.ExistingVersion:
		return q.withHeader("If-Match", "*")
	}
	forms := []string{`"%d"`, `W/"%d"`, `"other", "%d"`} // a strong ETag, a weak one, and a list, which the node evaluates itself
	form := forms[when%uint64(len(forms))]               // an arbitrary choice, so that all forms get used
	return q.withHeader("If-Match", fmt.Sprintf(form, when))
}

func putKey(r *run, c *cell, _ *rand.Rand) *request {
	return put(r, c, "put", client.AnyVersion, 0)
}

func putExpiring(r *run, c *cell, rng *rand.Rand) *request {
	return put(r, c, "put with a TTL", client.AnyVersion, randomTTL(rng))
}

func randomTTL(rng *rand.Rand) time.Duration {
	return time.Duration(20+rng.IntN(1000)) * time.Millisecond
}

func putKeyIfAbsent(r *run, c *cell, _ *rand.Rand) *request {
	q := put(r, c, "put if absent", client.NoVersion, 0)
	q.op.Do = history.Swap
	q.refusals[message.Conflict] = mismatch // the refusal shows that the key existed
	return q
}

// putKeyIfUnchanged puts a value if the key still has the version seen last. A conflict says nothing about the value, because a
// restore or a recovery gives a value a new version.
func putKeyIfUnchanged(r *run, c *cell, _ *rand.Rand) *request {
	if c.seen.version == 0 {
		return nil
	}
	q := put(r, c, "put if unchanged", c.seen.version, 0)
	q.op.Do = history.Swap
	q.op.Old = c.seen.value
	q.refusals[message.Conflict] = noEffect
	return q
}

// putKeyUnlessTagged puts a value unless the key has the ETag "other", which it never has. The node evaluates such a
// precondition itself, and does so again whenever a concurrent change of the key comes first.
func putKeyUnlessTagged(r *run, c *cell, _ *rand.Rand) *request {
	q := put(r, c, "put unless tagged", client.AnyVersion, 0)
	q.viaHTTP = q.viaHTTP.withHeader("If-None-Match", `"other"`)
	q.refusals[message.Conflict] = noEffect
	return q
}

func removeKey(r *run, c *cell, _ *rand.Rand) *request {
	change := client.TxChange{Kind: client.TxRemove}
	q := r.keyRequest("remove", c, history.Op{Do: history.Write}, change, client.AnyVersion)
	if c.dropped { // a table that is being dropped refuses changes while its keys can still be read
		q.refusals[message.Missing] = noEffect
	}
	return q
}

// removePrefix removes the keys that begin with a cell's name. That is not atomic: a value that is put during the request may be
// removed too.
func removePrefix(r *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:         "remove by prefix",
		cells:        []*cell{c},
		op:           history.Op{Do: history.Write},
		extraEffects: maxOpen - 1, // it may also remove the value of each other request in progress on the cell
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			n, err := h.TableRemovePrefix(ctx, r.object, c.name)
			return valueReply(n), err
		},
		viaHTTP: newHTTP("POST /v1/tables/%s/remove", r.object).
			withBody(`{"prefix":%q}`, c.name).
			withParser(func(x *response) reply { return valueReply(uint64(x.Removed)) }),
	}
}

// recreateTable drops the table and creates it again, so that other clients have an outdated schema in their caches.
func recreateTable(r *run, _ *cell, _ *rand.Rand) *request {
	if time.Since(r.recreated) < recreateEvery {
		return nil
	}
	r.recreated = time.Now()

	drop := newHTTP("DELETE /v1/tables/%s", r.object)
	create := newHTTP("PUT /v1/tables/%s", r.object).withBody(`{"keys":"text","type":"int"}`)
	drop.then = &create
	return &request{
		name:    "drop and create the table",
		cells:   r.cells,
		op:      history.Op{Do: history.Write},
		exempt:  true, // from the limit on requests in progress, because one of so many cells is always busy
		viaHTTP: drop,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			if err := h.DropTable(ctx, r.object); err != nil && message.CodeOf(err) != message.Missing {
				return reply{}, err
			}
			// ofLaterCall marks the error as one of the second call, by which time the drop may have taken effect.
			return reply{}, ofLaterCall(makeTable(ctx, h, r.object, "text", "int"))
		},
	}
}

// jsonList returns a JSON array of the text that f makes of each item.
func jsonList[T any](items []T, f func(T) string) string {
	return "[" + strings.Join(mapped(items, f), ",") + "]"
}

// mapped returns the result of f for each item.
func mapped[T, U any](items []T, f func(T) U) (all []U) {
	for _, item := range items {
		all = append(all, f(item))
	}
	return all
}
