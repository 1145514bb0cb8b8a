package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// makeTransactional creates a group cell, and also keys and words. The group's words are in several companies and must always be
// equal, which exposes a transaction that is not atomic. On the keys and words, transactions race with plain requests. The
// recovery of any company may abort a transaction, so it may affect every cell.
func makeTransactional(ctx context.Context, r *run) error {
	words, err := r.allocate(ctx, blocks)
	err = cmp.Or(err, makeKeysAndWords(ctx, r))
	r.cells = slices.Insert(r.cells, 1, &cell{kind: groupCell, name: "group", words: words}) // pick prefers the first cells
	for _, c := range r.cells {
		c.roams = true
	}
	return err
}

// transaction makes a request of preconditions and changes. A failed precondition says nothing about the cells, because a
// recovery may have left the words of a group with different values.
func (r *run) transaction(name string, cells []*cell, op history.Op, t client.Transaction) *request {
	checks := jsonList(t.If, checkJSON)
	changes := jsonList(t.Do, changeJSON)
	q := &request{
		name:    name,
		cells:   cells,
		op:      op,
		slow:    true, // it often goes through the slow client
		viaHTTP: newHTTP("POST /v1/transactions").withBody(`{"if":%s,"do":%s}`, checks, changes),
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			_, _, err := h.Transact(ctx, t)
			return reply{}, err
		},
	}
	if len(t.If) > 0 {
		q.refusals = map[message.Code]meaning{message.Conflict: noEffect}
	}
	return q
}

// checkJSON returns the HTTP form of a precondition.
func checkJSON(c client.TxCheck) string {
	if c.Lock != "" {
		return fmt.Sprintf(`{"lock":%q,"token":"%d"}`, c.Lock, c.Token)
	}
	if c.Table != "" {
		return fmt.Sprintf(`{"table":%q,"key":%q,"version":"%d"}`, c.Table, c.Key, c.Version)
	}
	return fmt.Sprintf(`{"address":"%s","data":%s}`, c.Address, message.JSON(c.Data))
}

// changeJSON returns the HTTP form of a change.
func changeJSON(c client.TxChange) string {
	key := fmt.Sprintf(`"table":%q,"key":%q%s`, c.Table, c.Key, formatTTL(`,"ttl":%q`, c.TTL))
	switch c.Kind {
	case client.TxWrite:
		return fmt.Sprintf(`{"write":{"address":"%s","data":%s}}`, c.Address, message.JSON(c.Data))
	case client.TxAdd:
		return fmt.Sprintf(`{"add":{"address":"%s","delta":%d}}`, c.Address, int64(c.Delta))
	case client.TxIncrement:
		return fmt.Sprintf(`{"increment":{%s,"delta":%d}}`, key, int64(c.Delta))
	case client.TxPut:
		return fmt.Sprintf(`{"put":{%s,"value":%s}}`, key, c.Data)
	}
	names := map[client.TxKind]string{client.TxRemove: "remove", client.TxExpire: "expire", client.TxPersist: "persist"}
	return fmt.Sprintf(`{%q:{%s}}`, names[c.Kind], key)
}

// formatTTL formats a TTL for a request. It returns "" if there is none.
func formatTTL(format string, ttl time.Duration) string {
	switch ttl {
	case 0:
		return ""
	case client.KeepTTL:
		return fmt.Sprintf(format, "keep")
	}
	return fmt.Sprintf(format, ttl)
}

// writes returns the changes that give cells a value.
func (r *run) writes(cells []*cell, v uint64) (all []client.TxChange) {
	for _, c := range cells {
		if c.kind == keyCell {
			all = append(all, client.TxChange{Kind: client.TxPut, Table: r.object, Key: c.name, Data: decimal(v)})
		}
		for _, a := range c.words {
			all = append(all, client.TxChange{Kind: client.TxWrite, Address: a, Data: c.bytes(v)})
		}
	}
	return all
}

// holds returns the preconditions that all words of a cell have a value.
func holds(c *cell, v uint64) (all []client.TxCheck) {
	for _, a := range c.words {
		all = append(all, client.TxCheck{Address: a, Data: encodeWord(v)})
	}
	return all
}

// writeAll writes the same new value to a few cells in one transaction.
func writeAll(r *run, c *cell, rng *rand.Rand) *request {
	cells := r.someCells(c, rng, func(*cell) bool { return true })
	v := r.value()
	changes := r.writes(cells, v)

	// Occasionally make the transaction large in one company, beyond both MaxData bytes and MaxItems items. Removing a long key
	// that does not exist, many times over, does that without any effect.
	if rng.IntN(100) == 0 && c.kind == keyCell && !r.cfg.NarrowLinks {
		longKey := fmt.Sprintf("%0*d", message.MaxData/message.MaxItems, v)
		absent := client.TxChange{Kind: client.TxRemove, Table: r.object, Key: longKey}
		changes = append(changes, slices.Repeat([]client.TxChange{absent}, message.MaxItems)...)
	}

	op := history.Op{Do: history.Write, Arg: v}
	return r.transaction("write in a transaction", cells, op, client.Transaction{Do: changes})
}

// writeOversized is writeAll with more than the guaranteed size in one company, which only a company with a weight accepts. It
// is expensive, so it usually declines.
func writeOversized(r *run, c *cell, rng *rand.Rand) *request {
	if !r.weighted.Load() || r.cfg.NarrowLinks || rng.IntN(10) > 0 {
		return nil
	}
	cells := r.someCells(c, rng, func(*cell) bool { return true })
	v := r.value()

	const keyLength = 1000
	absent := client.TxChange{Kind: client.TxRemove, Table: r.object, Key: fmt.Sprintf("%0*d", keyLength, v)}
	padding := slices.Repeat([]client.TxChange{absent}, message.MaxTxBytes/keyLength+1)
	t := client.Transaction{Do: append(r.writes(cells, v), padding...)}

	q := r.transaction("write in an oversized transaction", cells, history.Op{Do: history.Write, Arg: v}, t)
	q.refusals = map[message.Code]meaning{message.InvalidArgument: noEffect} // the weight falls when owners or hosts change
	return q
}

func swapGroup(r *run, c *cell, _ *rand.Rand) *request {
	cells := []*cell{c}
	old := c.seen.value
	v := r.value()
	op := history.Op{Do: history.Swap, Old: old, Arg: v, Blind: true}
	t := client.Transaction{If: holds(c, old), Do: r.writes(cells, v)}
	return r.transaction("swap in a transaction", cells, op, t)
}

func addToGroup(r *run, c *cell, _ *rand.Rand) *request {
	var t client.Transaction
	for _, a := range c.words {
		t.Do = append(t.Do, client.TxChange{Kind: client.TxAdd, Address: a, Delta: 1})
	}
	return r.transaction("add in a transaction", []*cell{c}, history.Op{Do: history.Add, Arg: 1, Blind: true}, t)
}

// readGroup reads all words at one instant. A transaction over HTTP cannot read, so it tests for the value that was seen last.
func readGroup(r *run, c *cell, _ *rand.Rand) *request {
	guess := c.seen.value
	q := r.transaction("read in a transaction", []*cell{c}, history.Op{Do: history.Read}, client.Transaction{If: holds(c, guess)})
	q.viaHTTP.parse = func(*response) reply { return valueReply(guess) }
	load := func(tx *client.Tx, _ *client.Heap) (reply, error) { return loadWords(tx, c) }
	q.viaGo = optimistic(c, 0, load).viaGo // the Go form really reads, within Atomically
	return q
}

// errTorn is an error that a transaction's function returns after inconsistent reads. Atomically must not pass it on, but must
// detect the conflict and run the function again.
var errTorn = errors.New("the reads are inconsistent")

// optimistic makes a request that calls add within Atomically. add must read the cell, add delta to it, and return what it has
// read. With a delta of 0, the request counts as a read.
func optimistic(c *cell, delta uint64, add func(*client.Tx, *client.Heap) (reply, error)) *request {
	q := &request{
		name:  "read and write atomically",
		cells: []*cell{c},
		op:    history.Op{Do: history.Add, Arg: delta},
		slow:  true,
		once:  true, // it has no idempotency key, and is not retried
		viaGo: func(ctx context.Context, h *client.Heap) (a reply, err error) {
			err = h.Atomically(ctx, func(tx *client.Tx) (err error) {
				a, err = add(tx, h)
				// After inconsistent reads, either fail or try to commit. Both must make Atomically run the function again.
				if err == nil && a.torn != "" && rand.IntN(2) == 0 {
					return errTorn
				}
				return err
			})
			if errors.Is(err, errTorn) { // Atomically has accepted inconsistent reads, so record the torn reply as a violation
				return a, nil
			}
			return a, err
		},
	}
	if delta == 0 {
		q.name = "read atomically"
		q.op.Do = history.Read
	}
	return q
}

// inTransaction makes the request of the builder change within Atomically. It also uses write to change a spare object, which
// may be in another company, so that the commit may need two phases.
func inTransaction(change, write builder) builder {
	return func(r *run, c *cell, rng *rand.Rand) *request {
		alone := change(r, c, rng)
		spare := write(r, &cell{name: fmt.Sprint("spare", rng.IntN(4))}, rng)
		steps := oneOf(rng, []*request{alone, spare}, []*request{spare, alone})
		q := optimistic(c, 0, func(tx *client.Tx, h *client.Heap) (reply, error) {
			if _, err := steps[0].viaGo(tx, h); err != nil {
				return reply{}, err
			}
			return acknowledged(steps[1].viaGo(tx, h))
		})

		// Replace the read that optimistic has described. For the history, the transaction is just the request alone.
		q.name = alone.name + " atomically"
		q.op = alone.op
		q.refusals = alone.refusals
		return q
	}
}

// addAtomically reads a cell and stores its value plus 1. That loses updates unless the commit validates the reads.
func addAtomically(r *run, c *cell, _ *rand.Rand) *request {
	return optimistic(c, 1, func(tx *client.Tx, h *client.Heap) (reply, error) {
		a, err := loadWords(tx, c) // reads nothing for a key, which has no words
		if c.kind == keyCell {
			a, err = getKey(r, c, nil).viaGo(tx, h)
			if err == nil || message.CodeOf(err) == message.Missing {
				a = valueReply(a.values[0]) // drop the version, which belongs to the old value and not to the one written
				_, err = h.TablePut(tx, r.object, c.name, decimal(a.values[0]+1), client.AnyVersion)
			}
			return a, err
		}
		for i, word := range c.words {
			err = cmp.Or(err, tx.Store(word, a.values[i]+1))
		}
		return a, err
	})
}

// loadWords reads all words of a cell in a transaction. The reply is torn if they differ.
func loadWords(tx *client.Tx, c *cell) (a reply, err error) {
	for i := 0; i < len(c.words) && err == nil; i++ {
		a.values[i], err = tx.Load(c.words[i])
		if a.values[i] != a.values[0] {
			a.torn = fmt.Sprint("different words ", a.values[:i+1])
		}
	}
	return a, err
}
