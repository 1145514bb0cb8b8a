package keydrill

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// The ledger is a set of accounts whose number and sum no transaction changes. Fixed accounts always exist. Mobile accounts move
// from one name to another, and so from one company to another.
const (
	ledgerPrefix = "l/"
	fixedPrefix  = ledgerPrefix + "fixed-"
	fixedKeys    = 8
	mobileKeys   = 8
	mobileNames  = 2 * mobileKeys
	ledgerKeys   = fixedKeys + mobileKeys
	deposit      = 100

	exportEvery = 2 * time.Second
)

func fixedKey(i int) string  { return fmt.Sprintf("%s%d", fixedPrefix, i) }
func mobileKey(i int) string { return fmt.Sprintf("%smobile-%d", ledgerPrefix, i) }

// permanent reports whether a key exists throughout the drill.
func permanent(key string) bool { return key == counterKey || strings.HasPrefix(key, fixedPrefix) }

func openingBalances() map[string]int64 {
	all := map[string]int64{}
	for i := range fixedKeys {
		all[fixedKey(i)] = deposit
	}
	for i := range mobileKeys {
		all[mobileKey(i)] = deposit
	}
	return all
}

// transact transfers an amount between two fixed accounts, and renames a mobile account if it finds one and a free name. Whether
// it commits does not matter to the checks.
func (a *actor) transact(int) {
	i, j, amount := a.rng.IntN(fixedKeys), a.rng.IntN(mobileNames), 1+a.rng.Int64N(10)
	from, to := fixedKey(i), fixedKey((i+1+a.rng.IntN(fixedKeys-1))%fixedKeys)
	old, name := mobileKey(j), mobileKey((j+1+a.rng.IntN(mobileNames-1))%mobileNames)
	_, err := a.call(func(ctx context.Context, h *client.Heap) error {
		table := a.w.typed(h)
		return h.Atomically(ctx, func(tx *client.Tx) error {
			balances := map[string]int64{}
			for _, key := range []string{from, to, old, name} {
				if n, err := table.Get(tx, key); err == nil {
					balances[key] = n
				} else if permanent(key) || message.CodeOf(err) != message.Missing {
					return err
				}
			}
			err := errors.Join(table.Put(tx, from, balances[from]-amount), table.Put(tx, to, balances[to]+amount))
			_, taken := balances[name]
			if n, exists := balances[old]; exists && !taken {
				err = errors.Join(err, table.Remove(tx, old), table.Put(tx, name, n))
			}
			return err
		})
	})
	if err == nil {
		a.w.count(func(f *Figures) { f.Transactions++ })
	}
}

// audit lists and counts the ledger (KEYDRILL4).
func (a *actor) audit(int) {
	var rows map[string]row
	call, err := a.call(func(ctx context.Context, h *client.Heap) (err error) {
		rows, err = list(ctx, h, a.w.table, ledgerPrefix)
		return err
	})
	if err == nil {
		a.w.count(func(f *Figures) { f.Listings++ })
		if why := tornLedger(rows); why != "" {
			a.w.find(CheckTorn, "a listing at %s shows %s", at(call.end), why)
		} else if len(rows) != ledgerKeys {
			a.w.find(CheckTorn, "a listing of the prefix %s at %s shows %d keys with another prefix", ledgerPrefix, at(call.end), len(rows)-ledgerKeys)
		}
	}
	var n uint64
	call, err = a.call(func(ctx context.Context, h *client.Heap) (err error) {
		n, err = h.TableCount(ctx, a.w.table, ledgerPrefix)
		return err
	})
	if err == nil {
		a.w.count(func(f *Figures) { f.Counts++ })
		if n != ledgerKeys {
			a.w.find(CheckTorn, "a count at %s found %d ledger keys, but every transaction leaves %d", at(call.end), n, ledgerKeys)
		}
	}
}

// copyTable exports the table while it changes, imports the export into a new table, and compares the two (KEYDRILL4).
func (a *actor) copyTable(round int) {
	var file bytes.Buffer
	call, err := a.call(func(ctx context.Context, h *client.Heap) error {
		_, err := h.ExportTable(ctx, a.w.table, &file, client.ExportOptions{Format: "jsonl"})
		return err
	})
	if err != nil {
		return
	}
	a.w.count(func(f *Figures) { f.Exports++ })
	exported, err := parseExport(file.Bytes())
	if err != nil {
		a.w.find(CheckTorn, "an export at %s is invalid: %v", at(call.end), err)
		return
	}
	if why := tornLedger(exported); why != "" {
		a.w.find(CheckTorn, "an export at %s contains %s", at(call.end), why)
	}

	// Rows of an unanswered import may arrive late, so each import gets a table of its own.
	name := fmt.Sprintf("%s-copy-%d", a.w.table, round)
	var imported map[string]row
	for _, step := range []func(context.Context, *client.Heap) error{
		func(ctx context.Context, h *client.Heap) error { return makeTable(ctx, h, name) },
		func(ctx context.Context, h *client.Heap) error {
			_, err := h.ImportTable(ctx, name, bytes.NewReader(file.Bytes()), client.ImportOptions{})
			return err
		},
		func(ctx context.Context, h *client.Heap) (err error) {
			imported, err = list(ctx, h, name, "")
			return err
		},
	} {
		if _, err = a.call(step); err != nil {
			break
		}
	}
	if err == nil {
		a.w.count(func(f *Figures) { f.Imports++ })
		if d := difference(imported, exported, true); d != "" {
			a.w.find(CheckTorn, "importing the export from %s gave another table: %s", at(call.end), d)
		}
	}
	_, _ = a.call(func(ctx context.Context, h *client.Heap) error { return h.DropTable(ctx, name) }) // Finish drops what is left
}

// parseExport reads JSON Lines.
func parseExport(file []byte) (map[string]row, error) {
	rows, last := map[string]row{}, ""
	for line := range bytes.Lines(file) {
		var r struct {
			Key, Expires string
			Value        int64
		}
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, err
		}
		if r.Key <= last {
			return nil, fmt.Errorf("key %q follows key %q", r.Key, last)
		}
		rows[r.Key], last = row{r.Value, r.Expires != ""}, r.Key
	}
	return rows, nil
}
