package peer

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"dmalloc/client"
	"dmalloc/message"
)

// Transaction and table workloads.
const (
	Change    = "change"                  // an optimistic read-modify-write
	ChangeTwo = "change in two companies" // an atomic write to two companies
	TablePut  = "table put"
	TableGet  = "table get"
)

const measured = "measured" // the name of the table, and the prefix of the names of allocations

// measuredTable creates the table that the measurement uses. release drops it.
func measuredTable(ctx context.Context, h *client.Conn) (release func(), err error) {
	_, err = h.MakeTable(ctx, message.Table{Name: measured, Key: "text", Types: []json.RawMessage{[]byte(`"text"`)}})
	return func() { _ = h.DropTable(context.WithoutCancel(ctx), measured) }, err
}

// transactions measures optimistic read-modify-write transactions.
func transactions(c *adapter) {
	if e, ok := c.Conn.(*etcdConn); ok {
		c.access = e.change
		return
	}
	c.access = func(ctx context.Context, p []byte, a message.Addr) error {
		return c.heap.Atomically(ctx, func(tx *client.Tx) error {
			if err := tx.ReadAt(make([]byte, len(p)), a); err != nil {
				return err
			}
			return tx.WriteAt(p, a)
		})
	}
}

// twoCompanies measures atomic writes to an address and to one in another company.
func twoCompanies() func(*adapter) {
	var mu sync.Mutex // guards known during the mallocs, which all precede the first write
	known := map[message.CompanyID]message.Addr{}
	return func(c *adapter) {
		c.malloc = func(ctx context.Context, size uint64) (message.Allocation, error) {
			a, err := c.heap.Malloc(ctx, size)
			if id, ok := a.Address.Company(); ok && err == nil {
				mu.Lock()
				known[id] = a.Address
				mu.Unlock()
			}
			return a, err
		}
		c.access = func(ctx context.Context, p []byte, a message.Addr) error {
			id, _ := a.Company()
			for company, other := range known {
				if company != id {
					return c.heap.Atomically(ctx, func(tx *client.Tx) error { return cmp.Or(tx.WriteAt(p, a), tx.WriteAt(p, other)) })
				}
			}
			return message.Errorf(message.Unsupported, "all blocks are in company %s, but this benchmark requires several companies", id)
		}
	}
}

func name(a message.Addr) string { return strconv.FormatUint(uint64(a), 16) }

// tableKeys maps each address to a table key, and measures puts or gets.
func tableKeys(c *adapter, gets bool) {
	put := func(ctx context.Context, p []byte, a message.Addr) error {
		_, err := c.heap.TablePut(ctx, measured, name(a), letters(p), client.AnyVersion)
		return err
	}
	c.useKeys(put)
	if c.access = put; gets {
		c.access = func(ctx context.Context, p []byte, a message.Addr) error {
			row, err := c.heap.TableGet(ctx, measured, name(a))
			if err == nil && len(row.Value) != len(p)+2 {
				err = message.Errorf(message.Internal, "wrote %d bytes, but read back %d", len(p), len(row.Value)-2)
			}
			return err
		}
	}
}

// letters returns a JSON string with one letter per byte of p.
func letters(p []byte) []byte {
	text := make([]byte, 0, len(p)+2)
	text = append(text, '"')
	for _, b := range p {
		text = append(text, 'a'+b%16)
	}
	return append(text, '"')
}

const etcdTxnCall = "/etcdserverpb.KV/Txn"

func number(b []byte, field protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
}

// change reads a key, and writes it with a Txn that compares the revision that was read.
func (c *etcdConn) change(ctx context.Context, p []byte, a message.Addr) error {
	for {
		answer, err := c.call(ctx, etcdRange, field(nil, 1, key(a)))
		if err != nil {
			return err
		}
		revision, _ := find(answer, 2, 3)
		const byRevision = 2
		compare := number(field(number(nil, 2, byRevision), 3, key(a)), 6, revision.number)
		put := field(nil, 2, field(field(nil, 1, key(a)), 2, p))
		if answer, err = c.call(ctx, etcdTxnCall, field(field(nil, 1, compare), 2, put)); err != nil {
			return err
		}
		if done, _ := find(answer, 2); done.number == 1 {
			return nil
		}
	}
}
