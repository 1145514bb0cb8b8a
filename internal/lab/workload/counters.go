package workload

import (
	"context"
	"math/rand/v2"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// increment returns the sum, so the history has no order in which an increment was lost or counted twice.
func increment(r *run, c *cell, dice *rand.Rand) *request {
	ttl := oneOf(dice, 0, randomTTL(dice))
	before := func(sum, version uint64) reply { return reply{values: [3]uint64{sum - 1}, version: version} }
	return &request{name: "increment", cells: []*cell{c}, op: history.Op{Do: history.Add, Arg: 1}, ttl: ttl,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.TableIncrement(ctx, r.object, c.name, 1, ttl)
			return before(uint64(x.Value), x.Version), err
		},
		viaHTTP: to("POST /v1/tables/%s/%s/increment", r.object, c.name).with("{%s}", formatTTL(`"ttl":%q`, ttl)).
			reading(func(x *response) reply { return before(parsed(x.Value).values[0], uint64(x.Version)) })}
}

// incrementAll increments several keys in one transaction.
func incrementAll(r *run, c *cell, dice *rand.Rand) *request {
	var t client.Transaction
	cells := r.batchOf(c, dice)
	for _, c := range cells {
		t.Do = append(t.Do, client.TxChange{Kind: client.TxIncrement, Table: r.object, Key: c.name, Delta: 1})
	}
	return r.transaction("increment in a transaction", cells, history.Op{Do: history.Add, Arg: 1, Blind: true}, t)
}

func putKeepingTTL(r *run, c *cell, _ *rand.Rand) *request {
	q := put(r, c, "put that keeps the TTL", client.AnyVersion, client.KeepTTL)
	q.op.Do, q.refusals[message.Missing] = history.Update, absent
	return q
}

func expireKey(r *run, c *cell, dice *rand.Rand) *request {
	return r.keyRequest("expire", c, history.Op{Do: history.Renew, Blind: true}, client.TxChange{Kind: client.TxExpire, TTL: randomTTL(dice)}, client.AnyVersion)
}

func persistKey(r *run, c *cell, _ *rand.Rand) *request {
	return r.keyRequest("persist", c, history.Op{Do: history.Renew, Blind: true}, client.TxChange{Kind: client.TxPersist}, client.AnyVersion)
}

// scanKeys reads two neighboring keys as a range. The limit would admit a third.
func scanKeys(r *run, c *cell, _ *rand.Rand) *request {
	at := min(slices.Index(r.cells, c), len(r.cells)-3)
	cells, q := r.cells[at:at+2], client.TableQuery{From: r.cells[at].name, End: r.cells[at+2].name, Limit: 3, Values: true}
	found := func(rows []client.TableRow) (a reply) {
		for _, row := range rows {
			if i := slices.IndexFunc(cells, func(c *cell) bool { return c.name == row.Key }); i >= 0 {
				a.values[i] = parsed(row.Value).values[0]
			} else {
				a.torn = row.Key + ", which is outside the range"
			}
		}
		return a
	}
	return &request{name: "scan", cells: cells, op: history.Op{Do: history.Read},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			rows, _, err := h.TableScan(ctx, r.object, q)
			return found(rows), err
		},
		viaHTTP: to("GET /v1/tables/%s?values=true&from=%s&end=%s&limit=%d", r.object, q.From, q.End, q.Limit).reading(func(x *response) reply { return found(x.Keys) })}
}
