package kv

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// Host is the client that a Store works for. Package client implements it, and its method Do sends a message to a company. A
// derived client is one that the long-lived client has made for one request, for example to work under an idempotency key.
type Host interface {
	idempotency.Caller
	Transactor

	// Store returns the Store of this client. Each derived client has its own.
	Store() *Store
	// Catalog returns a directory with the tables of the snapshot in ctx, or the current one if there is none. It refuses a
	// transaction, which could not validate the list when it commits.
	Catalog(ctx context.Context) (*message.Directory, error)
	// Repeatable reports whether another process may send the same request numbers, so that companies keep all replies.
	Repeatable() bool
	// RequestsIssued counts the request numbers that this client has used.
	RequestsIssued() uint64
	// UniqueSeed returns bytes that differ in each call, and that a retry of the same calls under the same key gets again.
	UniqueSeed() []byte
}

// Transactor is what a Store needs of the client's transactions.
type Transactor interface {
	// Atomically runs f in a transaction, which f's context carries, and runs it again after a conflict.
	Atomically(ctx context.Context, f func(context.Context) error) error
	// TxLog returns the log of the transaction that ctx carries, or nil.
	TxLog(ctx context.Context) TxLog
	// JoinTx fails if the transaction in ctx has ended or belongs to another client.
	JoinTx(ctx context.Context) error
	// AwaitTx waits until a company has no prepared part of a transaction. It returns false if ctx ends first.
	AwaitTx(ctx context.Context, c message.CompanyID, txn message.Txn) bool
	// NewTxn returns an unused transaction ID.
	NewTxn() message.Txn
	// SendTxPart sends a company its part of a transaction. It first completes decided transactions that are in the way.
	SendTxPart(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error)
	// AbortTx aborts the prepared part of a transaction in one company.
	AbortTx(ctx context.Context, c message.CompanyID, txn message.Txn) error
	// ValidateReads reports whether the encoded checks of all companies held at one instant. It logs nothing.
	ValidateReads(ctx context.Context, companies []message.CompanyID, checks map[message.CompanyID][]byte) (bool, error)
}

// Store reads and changes the keys of tables with the identity of one client. It is safe for concurrent use once Host is set.
type Store struct {
	Host
	schemas sync.Map // *Schema by table name, so that definitions are parsed once
	routes  *routes  // the tables whose slots have moved
}

// Slack returns the extra time that timeouts should allow for slow links: see [rpc.Slack]. It is the same for all nodes.
func (st *Store) Slack(message.NodeID) time.Duration { return rpc.Slack(st.Host) }

// WithoutKey returns the Store of the long-lived client. This method and the next two override those of the embedded Host, so
// that the functions of package idempotency return a *Store when they are given one.
func (st *Store) WithoutKey() idempotency.Caller { return st.Host.WithoutKey().(Host).Store() }

// WithKey returns the Store of a client that works under an idempotency key.
func (st *Store) WithKey(id message.ClientID) idempotency.Caller {
	return st.Host.WithKey(id).(Host).Store()
}

// WithCommitPoint returns the Store of a client that runs one attempt of a keyed change of the directory.
func (st *Store) WithCommitPoint(p *idempotency.CommitPoint) idempotency.Caller {
	return st.Host.WithCommitPoint(p).(Host).Store()
}

// ErrNoTable matches, with errors.Is, the Missing error for a table that does not exist.
var ErrNoTable = errors.New("the table does not exist")

type noTableError struct{ error }

func (e noTableError) Unwrap() []error { return []error{e.error, ErrNoTable} }

// A schemaFinder looks up the schema of a table or a namespace in a directory, as [Store.FindTable] does.
type schemaFinder = func(d *message.Directory, name string) (*Schema, error)

// findSchema returns the schema of a table or a namespace in d. It returns the same pointer while the definition is unchanged.
func (st *Store) findSchema(d *message.Directory, name string) (*Schema, error) {
	t := d.Table(name)
	if t == nil {
		return nil, noTableError{message.Errorf(message.Missing, "table %s does not exist; run `kv tables` to list the tables", message.Quote(name))}
	}
	if cached, ok := st.schemas.Load(name); ok {
		if s := cached.(*Schema); s.describes(t) {
			return s, nil
		}
	}

	s := &Schema{Table: *t}
	id, err := hex.DecodeString(t.ID)
	if err != nil {
		return nil, message.Errorf(message.Corrupt, "table %s has the invalid ID %s", name, message.Quote(t.ID))
	}
	s.Prefix = string(id)
	if t.Moves > 0 { // slots have moved, so requests for the table's keys must state their base company
		st.noteMoved(s.Prefix, t)
	}
	s.KeyCodec, err = tables.ParseKey(t.Key)
	if err != nil {
		return nil, err
	}
	for _, text := range t.Types {
		x, err := tables.ParseType(text)
		if err != nil {
			return nil, err
		}
		s.types = append(s.types, x)
	}

	st.schemas.Store(name, s)
	return s, nil
}

// describes reports whether s is still the parsed form of the definition t.
func (s *Schema) describes(t *message.Table) bool {
	if s.ID != t.ID || !s.SamePlacement(t) || !samePager(s.Pager, t.Pager) {
		return false
	}
	return slices.EqualFunc(s.Types, t.Types, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) })
}

// WithTable calls f with the schema of a table. Where the schema comes from depends on the call:
//
//   - In a snapshot, it is the one that the snapshot has.
//   - Under an idempotency key, it is the one that the first attempt saw and pinned.
//   - Otherwise it is from the cached directory. If f fails in a way that a stale schema would explain, and the current
//     directory has another definition, WithTable calls f again.
func (st *Store) WithTable(ctx context.Context, name string, f func(s *Schema) error) error {
	if st.Key() == nil || SnapshotOf(ctx) != nil {
		return st.withSchema(ctx, name, st.findSchema, f)
	}

	// A pinned schema never changes, so f runs only once.
	if st.InTx(ctx) {
		if err := st.JoinTx(ctx); err != nil {
			return err
		}
	}
	s, err := st.pinnedSchema(ctx, name)
	if err != nil {
		return err
	}
	return f(s)
}

// withSchema is WithTable without pinning. find looks up the schema, and may refuse the wrong kind of table.
func (st *Store) withSchema(ctx context.Context, name string, find schemaFinder, f func(s *Schema) error) error {
	if st.InTx(ctx) {
		if err := st.JoinTx(ctx); err != nil {
			return err
		}
	}
	if p := SnapshotOf(ctx); p != nil {
		return withSnapshotSchema(p, name, find, f)
	}
	if st.MayRepeat(ctx) { // the request is keyed, which restricts when f may run again
		return st.withSchemaIdempotent(ctx, name, find, f)
	}

	s, err := find(st.Directory(), name)
	if err == nil {
		err = f(s)
	}
	if !suggestsStaleSchema(message.CodeOf(err)) {
		return err
	}

	// Try once more if the current directory has another definition.
	d, refreshErr := st.Decided(scope.Without(ctx))
	if refreshErr != nil {
		return cmp.Or(refreshErr, err)
	}
	current, findErr := find(d, name)
	if findErr != nil || current == s { // the pointers are equal if the definition is unchanged
		return cmp.Or(findErr, err)
	}
	return f(current)
}

// suggestsStaleSchema reports whether an outdated definition of a table could cause an error with this code.
func suggestsStaleSchema(code message.Code) bool {
	return code == message.InvalidArgument || code == message.Missing || code == message.Forbidden
}

// FindTable returns the schema of a table in d. It refuses a namespace.
func (st *Store) FindTable(d *message.Directory, name string) (*Schema, error) {
	s, err := st.findSchema(d, name)
	if err == nil && s.Pager != nil {
		return nil, message.Errorf(message.InvalidArgument, "%s is a document namespace, not a table; run `ns rm %s` to remove it", name, name)
	}
	return s, err
}

// withSnapshotSchema calls f with the schema that a table had in a snapshot.
func withSnapshotSchema(p *past.Heap, name string, find schemaFinder, f func(s *Schema) error) error {
	s, err := find(&message.Directory{Tables: p.Record.Tables}, name)
	if message.CodeOf(err) == message.Missing {
		return message.Errorf(message.Missing, "table %s does not exist in the snapshot", message.Quote(name))
	}
	if err != nil {
		return err
	}
	return f(s)
}

// FindNamespace returns the schema of a namespace in d. It refuses an ordinary table.
func (st *Store) FindNamespace(d *message.Directory, name string) (*Schema, error) {
	switch t := d.Table(name); {
	case t == nil:
		return nil, message.Errorf(message.Missing, "namespace %s does not exist; run `ns ls` to list the namespaces, or `ns add` to create one", message.Quote(name))
	case t.Pager == nil:
		return nil, message.Errorf(message.InvalidArgument, "%s is a table, not a document namespace; use `kv` to access it", name)
	}
	return st.findSchema(d, name)
}

// samePager reports whether two pager definitions are equal.
func samePager(a, b *message.Pager) bool {
	if a == b {
		return true
	}
	if a == nil || b == nil {
		return false
	}
	return a.Kind == b.Kind && bytes.Equal(a.Options, b.Options)
}

// WithNamespace is WithTable for a namespace of documents.
func (st *Store) WithNamespace(ctx context.Context, name string, f func(s *Schema) error) error {
	return st.withSchema(ctx, name, st.FindNamespace, f)
}
