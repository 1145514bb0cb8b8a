package peer

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"sync"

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

// transactions adapts a connection to measure optimistic read-modify-write transactions. An adapter's access runs in place of
// each write of package bench, and its heap is the connection if that leads to dmalloc.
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

// twoCompanies adapts connections to measure transactions that write both to the given address and to one in another company.
func twoCompanies() func(*adapter) {
	var mu sync.Mutex                             // guards known during the mallocs, which all precede the first write
	known := map[message.CompanyID]message.Addr{} // one allocation of each company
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
					return c.heap.Atomically(ctx, func(tx *client.Tx) error {
						return cmp.Or(tx.WriteAt(p, a), tx.WriteAt(p, other))
					})
				}
			}
			return message.Errorf(message.Unsupported, "all blocks are in company %s, but this benchmark requires several companies", id)
		}
	}
}

// hexName returns an address in hexadecimal, for use as the name of a key, a document or a lock.
func hexName(a message.Addr) string { return strconv.FormatUint(uint64(a), 16) }

// tableKeys maps each address to a table key, and measures puts or gets.
func tableKeys(c *adapter, gets bool) {
	put := func(ctx context.Context, p []byte, a message.Addr) error {
		_, err := c.heap.TablePut(ctx, measured, hexName(a), letters(p), client.AnyVersion)
		return err
	}
	c.useKeys(put) // each malloc now creates a key
	if !gets {
		c.access = put
		return
	}
	c.access = func(ctx context.Context, p []byte, a message.Addr) error {
		const quotes = 2 // the value is a JSON string
		row, err := c.heap.TableGet(ctx, measured, hexName(a))
		if err == nil && len(row.Value) != len(p)+quotes {
			err = message.Errorf(message.Internal, "wrote %d bytes, but read back %d", len(p), len(row.Value)-quotes)
		}
		return err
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

// change reads a key, and writes it with a Txn that compares the revision that was read. It retries after a conflict. The
// protobuf messages are encoded by hand, with the field numbers in etcd_proto.go.
func (c *etcdConn) change(ctx context.Context, p []byte, a message.Addr) error {
	for {
		answer, err := c.call(ctx, etcdRange, appendBytes(nil, rangeKey, key(a)))
		if err != nil {
			return err
		}
		revision, _ := find(answer, rangeKVs, kvModRevision)

		unchanged := appendVarint(nil, compareTarget, etcdCompareModification)
		unchanged = appendBytes(unchanged, compareKey, key(a))
		unchanged = appendVarint(unchanged, compareModRevision, revision.number)

		put := appendBytes(nil, putKey, key(a))
		put = appendBytes(put, putValue, p)
		op := appendBytes(nil, opPut, put)

		txn := appendBytes(nil, txnCompare, unchanged)
		txn = appendBytes(txn, txnSuccess, op)
		answer, err = c.call(ctx, etcdTxn, txn)
		if err != nil {
			return err
		}
		if succeeded, _ := find(answer, txnSucceeded); succeeded.number == 1 {
			return nil
		}
	}
}
