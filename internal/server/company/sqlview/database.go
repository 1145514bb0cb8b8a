package sqlview

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/mattn/go-sqlite3"

	"dmalloc/message"
)

// heapLimit bounds SQLite's memory in this process, so that a huge sort fails instead of crashing the node. The view itself takes
// about 40 bytes per extent.
const heapLimit = 512 << 20

// database is an in-memory SQLite database with one writing connection and one read-only connection (SQLVIEW5). It uses
// SQLite's memdb VFS, because `:memory:` would give each connection a separate database.
type database struct {
	writes, reads *sql.DB
	writer        *sql.Conn
	stmts         map[string]*sql.Stmt // the writer's statements, prepared on first use

	stale  []staleRange // the ranges that the current round of loadExtents has yet to load
	loaded uint64       // the number of the last round that has finished
	logged uint64       // the sequence number (line.seq) of the newest log line that was written
}

var databases atomic.Uint64 // makes database names unique, because a process has one namespace for them

// connector is a driver.Connector for a driver with its own connect hook.
type connector struct {
	driver *sqlite3.SQLiteDriver
	dsn    string
}

func (c connector) Connect(context.Context) (driver.Conn, error) { return c.driver.Open(c.dsn) }
func (c connector) Driver() driver.Driver                        { return c.driver }

// openDatabase creates a database with the tables of schema.go, all empty.
func openDatabase() (d *database, err error) {
	name := fmt.Sprintf("file:/pagetable-%d-%d?vfs=memdb", os.Getpid(), databases.Add(1))
	d = &database{
		writes: open(name+"&_journal_mode=MEMORY&_synchronous=OFF", collate), // collate and restrict set up each new connection
		reads:  open(name+"&_query_only=1", restrict),
		stmts:  map[string]*sql.Stmt{},
	}
	defer func() {
		if err != nil {
			_ = d.Close()
		}
	}()

	ctx := context.Background()
	if d.writer, err = d.writes.Conn(ctx); err != nil {
		return d, err
	}
	setup := schema + fmt.Sprintf("PRAGMA hard_heap_limit = %d;", heapLimit)
	if _, err = d.writer.ExecContext(ctx, setup); err != nil {
		return d, err
	}
	return d, d.reads.Ping()
}

// collate registers the collation that the schema uses for addresses.
func collate(c *sqlite3.SQLiteConn) error { return c.RegisterCollation("address", compareAddresses) }

// compareAddresses orders strings by their numeric value, and puts non-numeric strings last. SQLite converts a number to text
// before comparing it with a text column, so address = 0x500000001000 finds the same rows as address = '0x500000001000'.
func compareAddresses(a, b string) int {
	m, errA := message.ParseNumber(a)
	n, errB := message.ParseNumber(b)
	switch {
	case errA == nil && errB == nil:
		return cmp.Compare(m, n)
	case errA == nil:
		return -1
	case errB == nil:
		return 1
	}
	return strings.Compare(a, b)
}

// open returns a pool of exactly one connection, which never expires.
func open(dsn string, hook func(*sqlite3.SQLiteConn) error) *sql.DB {
	db := sql.OpenDB(connector{&sqlite3.SQLiteDriver{ConnectHook: hook}, dsn})
	db.SetMaxOpenConns(1)
	db.SetMaxIdleConns(1)
	db.SetConnMaxLifetime(0)
	db.SetConnMaxIdleTime(0)
	return db
}

// Close closes both connections, which frees the database.
func (d *database) Close() error {
	errs := []error{d.reads.Close()}
	for _, s := range d.stmts {
		errs = append(errs, s.Close())
	}
	if d.writer != nil {
		errs = append(errs, d.writer.Close())
	}
	errs = append(errs, d.writes.Close())
	return errors.Join(errs...)
}

// size returns the size of the database in bytes, or 0 on error. It excludes the temporary memory of queries.
func (d *database) size() uint64 {
	var pages, pageSize int64
	read := func(pragma string, n *int64) error {
		return d.writer.QueryRowContext(context.Background(), pragma).Scan(n)
	}
	countErr := read("PRAGMA page_count", &pages)
	sizeErr := read("PRAGMA page_size", &pageSize)
	if countErr != nil || sizeErr != nil {
		return 0
	}
	return uint64(pages * pageSize)
}

// batch is a transaction that keeps its first error, so that callers need not check each statement. Statements run without the
// caller's context, which would cost a goroutine each.
type batch struct {
	d   *database
	err error
}

// update runs f in a transaction, unless ctx has ended.
func (d *database) update(ctx context.Context, f func(*batch)) error {
	b := &batch{d: d, err: ctx.Err()}
	b.exec("BEGIN")
	if b.err != nil {
		return b.err
	}

	f(b)
	b.exec("COMMIT")
	if b.err != nil {
		_, _ = d.writer.ExecContext(context.Background(), "ROLLBACK") // SQLite may already have rolled back
	}
	return b.err
}

// prepare returns one of the statements of schema.go, or nil after an error.
func (b *batch) prepare(statement string) *sql.Stmt {
	if b.err != nil {
		return nil
	}
	s := b.d.stmts[statement]
	if s == nil {
		s, b.err = b.d.writer.PrepareContext(context.Background(), statement)
		if b.err == nil {
			b.d.stmts[statement] = s
		}
	}
	return s
}

func (b *batch) exec(statement string, args ...any) {
	if s := b.prepare(statement); s != nil {
		_, b.err = s.Exec(args...)
	}
}

// number runs a statement that selects at most one number.
func (b *batch) number(statement string, args ...any) (n int64, ok bool) {
	s := b.prepare(statement)
	if s == nil {
		return 0, false
	}
	err := s.QueryRow(args...).Scan(&n)
	if !errors.Is(err, sql.ErrNoRows) {
		b.err = err
	}
	return n, err == nil
}

// sqlInt converts n to SQLite's signed integer type. It saturates, but no value here comes close to the limit.
func sqlInt(n uint64) int64 { return int64(min(n, math.MaxInt64)) }

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

func sqlAddress(a message.Addr) string { return fmt.Sprintf("0x%012x", uint64(a)) }

// sqlNode converts a node ID to an SQL value. NoNode becomes NULL.
func sqlNode(n message.NodeID) any {
	if n == message.NoNode {
		return nil
	}
	return int64(n)
}

func sqlBool(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
