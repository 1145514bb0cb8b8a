package workload

import (
	"context"
	"math/rand/v2"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// increment adds 1 to a key. The reply has the sum, so a lost or duplicated increment makes the history non-linearizable.
func increment(r *run, c *cell, rng *rand.Rand) *request {
	ttl := oneOf(rng, 0, randomTTL(rng)) // 0 means none
	// The history expects the value before the addition.
	before := func(sum, version uint64) reply { return reply{values: [3]uint64{sum - 1}, version: version} }
	return &request{
		name:  "increment",
		cells: []*cell{c},
		op:    history.Op{Do: history.Add, Arg: 1},
		ttl:   ttl,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.TableIncrement(ctx, r.object, c.name, 1, ttl)
			return before(uint64(x.Value), x.Version), err
		},
		viaHTTP: newHTTP("POST /v1/tables/%s/%s/increment", r.object, c.name).withBody("{%s}", formatTTL(`"ttl":%q`, ttl)).
			withParser(func(x *response) reply { return before(parseNumber(x.Value).values[0], uint64(x.Version)) }),
	}
}

// incrementAll increments several keys in one transaction.
func incrementAll(r *run, c *cell, rng *rand.Rand) *request {
	var t client.Transaction
	cells := r.batchOf(c, rng)
	for _, c := range cells {
		t.Do = append(t.Do, client.TxChange{Kind: client.TxIncrement, Table: r.object, Key: c.name, Delta: 1})
	}
	return r.transaction("increment in a transaction", cells, history.Op{Do: history.Add, Arg: 1, Blind: true}, t)
}

// putKeepingTTL replaces the value of a key, and keeps its deadline. The key must exist.
func putKeepingTTL(r *run, c *cell, _ *rand.Rand) *request {
	q := put(r, c, "put that keeps the TTL", client.AnyVersion, client.KeepTTL)
	q.op.Do = history.Update
	q.refusals[message.Missing] = absent // this refusal shows that the key did not exist
	return q
}

// expireKey gives an existing key a new TTL. For the history, a Renew keeps the value and replaces its deadline.
func expireKey(r *run, c *cell, rng *rand.Rand) *request {
	op := history.Op{Do: history.Renew, Blind: true}
	change := client.TxChange{Kind: client.TxExpire, TTL: randomTTL(rng)}
	return r.keyRequest("expire", c, op, change, client.AnyVersion)
}

// persistKey removes the TTL of an existing key.
func persistKey(r *run, c *cell, _ *rand.Rand) *request {
	op := history.Op{Do: history.Renew, Blind: true}
	change := client.TxChange{Kind: client.TxPersist}
	return r.keyRequest("persist", c, op, change, client.AnyVersion)
}

// scanKeys reads two adjacent keys as a range. Its limit is 3, so that a key from outside the range would show.
func scanKeys(r *run, c *cell, _ *rand.Rand) *request {
	at := min(slices.Index(r.cells, c), len(r.cells)-3) // a third cell must follow, whose name ends the range
	cells := r.cells[at : at+2]
	q := client.TableQuery{From: r.cells[at].name, End: r.cells[at+2].name, Limit: 3, Values: true}
	found := func(rows []client.TableRow) (a reply) {
		for _, row := range rows {
			if i := slices.IndexFunc(cells, func(c *cell) bool { return c.name == row.Key }); i >= 0 {
				a.values[i] = parseNumber(row.Value).values[0]
			} else {
				a.torn = row.Key + ", which is outside the range"
			}
		}
		return a
	}

	return &request{
		name:  "scan",
		cells: cells,
		op:    history.Op{Do: history.Read},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			rows, _, err := h.TableScan(ctx, r.object, q)
			return found(rows), err
		},
		viaHTTP: newHTTP("GET /v1/tables/%s?values=true&from=%s&end=%s&limit=%d", r.object, q.From, q.End, q.Limit).
			withParser(func(x *response) reply { return found(x.Keys) }),
	}
}
