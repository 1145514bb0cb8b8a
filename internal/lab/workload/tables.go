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

const (
	keysPerTable  = 12
	recreateEvery = 2 * time.Second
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
		c.dropped, c.roams = true, true
	}
	return err
}

func makeKeysAndWords(ctx context.Context, r *run) error {
	return cmp.Or(makeKeys(ctx, r), makeWords(ctx, r))
}

// versionOf reads the version from an ETag.
func versionOf(x *response) uint64 { return parsed([]byte(x.etag)).values[0] }

func getKey(r *run, c *cell, _ *rand.Rand) *request {
	row := func(value []byte, version uint64) reply {
		a := parsed(value)
		a.version = version
		return a
	}
	return &request{name: "get", cells: []*cell{c}, op: history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.TableGet(ctx, r.object, c.name)
			return row(x.Value, x.Version), err
		},
		viaHTTP: to("GET /v1/tables/%s/%s", r.object, c.name).reading(func(x *response) reply { return row(x.body, versionOf(x)) })}
}

// put makes a request that puts a new value under a condition. Missing means that the table has been dropped.
func put(r *run, c *cell, name string, when uint64, ttl time.Duration) *request {
	v := r.value()
	q := r.keyRequest(name, c, history.Op{Do: history.Write, Arg: v, Blind: true}, client.TxChange{Kind: client.TxPut, Data: decimal(v), TTL: ttl}, when)
	q.refusals[message.Missing] = nothing
	return q
}

// keyRequest makes a request for one change of a key under a condition. The default table is the workload's.
func (r *run) keyRequest(name string, c *cell, op history.Op, x client.TxChange, when uint64) *request {
	x.Table, x.Key = cmp.Or(x.Table, r.object), c.name
	return &request{name: name, cells: []*cell{c}, op: op, ttl: max(x.TTL, 0), refusals: map[message.Code]meaning{message.Missing: absent}, viaHTTP: keyOverHTTP(x, when),
		lookedUp: true,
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
			case x.TTL == 0:
				row, err = h.TablePut(ctx, x.Table, x.Key, x.Data, when)
			default:
				row, err = h.TablePutTTL(ctx, x.Table, x.Key, x.Data, when, x.TTL)
			}
			return reply{version: row.Version}, err
		}}
}

func keyOverHTTP(x client.TxChange, when uint64) httpRequest {
	path := "/v1/tables/" + x.Table + "/" + x.Key
	q := map[client.TxKind]httpRequest{
		client.TxPut:       to("PUT %s%s", path, formatTTL("?ttl=%s", x.TTL)).with("%s", x.Data).reading(func(x *response) reply { return reply{version: versionOf(x)} }),
		client.TxIncrement: to("POST %s/increment", path).with(`{"delta":%d%s}`, int64(x.Delta), formatTTL(`,"ttl":%q`, x.TTL)),
		client.TxRemove:    to("DELETE %s", path),
		client.TxExpire:    to("PUT %s/ttl", path).with(`{"ttl":%q}`, x.TTL),
		client.TxPersist:   to("DELETE %s/ttl", path),
	}[x.Kind]
	switch when {
	case client.AnyVersion:
		return q
	case client.NoVersion:
		return q.provided("If-None-Match", "*")
	case client.ExistingVersion:
		return q.provided("If-Match", "*")
	}
	forms := []string{`"%d"`, `W/"%d"`, `"other", "%d"`} // the node evaluates a list itself
	return q.provided("If-Match", fmt.Sprintf(forms[when%uint64(len(forms))], when))
}

func putKey(r *run, c *cell, _ *rand.Rand) *request {
	return put(r, c, "put", client.AnyVersion, 0)
}

func putExpiring(r *run, c *cell, dice *rand.Rand) *request {
	return put(r, c, "put with a TTL", client.AnyVersion, randomTTL(dice))
}

func randomTTL(dice *rand.Rand) time.Duration {
	return time.Duration(20+dice.IntN(1000)) * time.Millisecond
}

func putKeyIfAbsent(r *run, c *cell, _ *rand.Rand) *request {
	q := put(r, c, "put if absent", client.NoVersion, 0)
	q.op.Do, q.refusals[message.Conflict] = history.Swap, unswapped
	return q
}

// putKeyIfUnchanged learns nothing from a conflict, because a restore or a recovery gives a value a new version.
func putKeyIfUnchanged(r *run, c *cell, _ *rand.Rand) *request {
	if c.seen.version == 0 {
		return nil
	}
	q := put(r, c, "put if unchanged", c.seen.version, 0)
	q.op.Do, q.op.Old, q.refusals[message.Conflict] = history.Swap, c.seen.value, nothing
	return q
}

// putKeyUnlessTagged has a precondition that always holds. The node evaluates it again after each race that it loses.
func putKeyUnlessTagged(r *run, c *cell, _ *rand.Rand) *request {
	q := put(r, c, "put unless tagged", client.AnyVersion, 0)
	q.viaHTTP, q.refusals[message.Conflict] = q.viaHTTP.provided("If-None-Match", `"other"`), nothing
	return q
}

func removeKey(r *run, c *cell, _ *rand.Rand) *request {
	q := r.keyRequest("remove", c, history.Op{Do: history.Write}, client.TxChange{Kind: client.TxRemove}, client.AnyVersion)
	if c.dropped { // a table that is being dropped refuses changes while its keys can still be read
		q.refusals[message.Missing] = nothing
	}
	return q
}

// removePrefix removes the keys that begin with a cell's name. That is not atomic: a value that is put during the request may be
// removed too.
func removePrefix(r *run, c *cell, _ *rand.Rand) *request {
	return &request{name: "remove by prefix", cells: []*cell{c}, op: history.Op{Do: history.Write}, extraEffects: maxOpen - 1,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			n, err := h.TableRemovePrefix(ctx, r.object, c.name)
			return one(n), err
		},
		viaHTTP: to("POST /v1/tables/%s/remove", r.object).with(`{"prefix":%q}`, c.name).reading(func(x *response) reply { return one(uint64(x.Removed)) })}
}

// recreateTable drops the table and creates it again, so that other clients have an outdated schema in their caches.
func recreateTable(r *run, _ *cell, _ *rand.Rand) *request {
	if time.Since(r.recreated) < recreateEvery || r.clusterFormat.Load() < message.DedupFormat {
		return nil
	}
	r.recreated = time.Now()
	drop, create := to("DELETE /v1/tables/%s", r.object), to("PUT /v1/tables/%s", r.object).with(`{"keys":"text","type":"int"}`)
	drop.then = &create
	return &request{name: "drop and create the table", cells: r.cells, op: history.Op{Do: history.Write}, exempt: true, viaHTTP: drop,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			if err := h.DropTable(ctx, r.object); err != nil && message.CodeOf(err) != message.Missing {
				return reply{}, err
			}
			return reply{}, ofLaterCall(makeTable(ctx, h, r.object, "text", "int"))
		}}
}

// list joins the JSON that f makes of each item.
func list[T any](items []T, f func(T) string) string {
	return "[" + strings.Join(mapped(items, f), ",") + "]"
}

func mapped[T, U any](items []T, f func(T) U) (all []U) {
	for _, item := range items {
		all = append(all, f(item))
	}
	return all
}
