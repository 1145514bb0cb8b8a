package peer

import (
	"context"
	"encoding/json"
	"strconv"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"dmalloc/client"
	"dmalloc/message"
)

// Transaction and table workloads. They are measured as writes or reads.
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

func transactional(c Conn) Conn {
	if e, ok := c.(*etcdConn); ok {
		return etcdTxn{e}
	}
	return txConn{asClient(c)}
}

// clientConn is a connection to dmalloc. A type that embedded the client itself would make the compiler wrap its 200 methods.
type clientConn struct {
	Conn
	heap *client.Conn
}

func asClient(c Conn) clientConn { return clientConn{c, c.(*client.Conn)} }

// txConn turns each write into an optimistic read-modify-write transaction.
type txConn struct{ clientConn }

func (c txConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	return 0, c.heap.Atomically(ctx, func(tx *client.Tx) error {
		if err := tx.ReadAt(make([]byte, len(p)), a); err != nil {
			return err
		}
		return tx.WriteAt(p, a)
	})
}

// companyAddresses holds one allocated address per company.
type companyAddresses struct {
	mu sync.Mutex // guards what follows
	at map[message.CompanyID]message.Addr
}

// twoConn writes atomically to the given address and to one in another company.
type twoConn struct {
	clientConn
	known *companyAddresses
}

func (c twoConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a, err := c.Conn.Malloc(ctx, size)
	if id, ok := a.Address.Company(); ok && err == nil {
		c.known.mu.Lock()
		c.known.at[id] = a.Address
		c.known.mu.Unlock()
	}
	return a, err
}

func (c twoConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	id, _ := a.Company()
	other := message.Addr(0)
	c.known.mu.Lock()
	for i, b := range c.known.at {
		if i != id {
			other = b
		}
	}
	c.known.mu.Unlock()
	if other == 0 {
		return 0, message.Errorf(message.Unsupported, "all blocks are in company %s, but this benchmark requires several companies", id)
	}
	return 0, c.heap.Atomically(ctx, func(tx *client.Tx) error {
		if err := tx.WriteAt(p, a); err != nil {
			return err
		}
		return tx.WriteAt(p, other)
	})
}

// tableConn maps each address to a table key.
type tableConn struct {
	clientConn
	keys *keys
}

func name(a message.Addr) string { return strconv.FormatUint(uint64(a), 16) }

func (c *tableConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a := c.keys.take(size)
	_, err := c.WriteAt(ctx, make([]byte, size), a.Address)
	return a, err
}

func (c *tableConn) Free(context.Context, message.Addr) error { return nil } // with its table

// WriteAt puts a text with one letter per byte of p.
func (c *tableConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	row, err := c.heap.TablePut(ctx, measured, name(a), letters(p), client.AnyVersion)
	return row.Version, err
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

func (c *tableConn) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	row, err := c.heap.TableGet(ctx, measured, name(a))
	if err == nil && len(row.Value) != len(p)+2 {
		err = message.Errorf(message.Internal, "wrote %d bytes, but read back %d", len(p), len(row.Value)-2)
	}
	return err
}

const etcdTxnCall = "/etcdserverpb.KV/Txn"

// etcdTxn is txConn for etcd: a Txn that compares the revision that was read.
type etcdTxn struct{ *etcdConn }

func number(b []byte, field protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
}

func (c etcdTxn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	for {
		answer, err := c.call(ctx, etcdRange, field(nil, 1, key(a)))
		if err != nil {
			return 0, err
		}
		revision, _ := find(answer, 2, 3)
		const byRevision = 2
		compare := number(field(number(nil, 2, byRevision), 3, key(a)), 6, revision.number)
		put := field(nil, 2, field(field(nil, 1, key(a)), 2, p))
		if answer, err = c.call(ctx, etcdTxnCall, field(field(nil, 1, compare), 2, put)); err != nil {
			return 0, err
		}
		if done, _ := find(answer, 2); done.number == 1 {
			return 0, nil
		}
	}
}
