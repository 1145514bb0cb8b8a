package kv

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/sys/syncmap"
	"dmalloc/message"
)

// Store reads and changes the keys of tables with the identity of one client. It is safe for concurrent use.
type Store struct {
	*rpc.Client
	parent  *Store      // that of the long-lived client; nil if this is the one
	routes  *routes     // the tables whose slots have moved; shared with derived Stores
	schemas syncmap.Map // *Schema by table name, so that definitions are parsed once
}

// New returns the Store of a long-lived client.
func New(cl *rpc.Client) *Store { return &Store{Client: cl, routes: new(routes)} }

// On returns the Store that works through cl, which must belong to the same long-lived client as st.
func (st *Store) On(cl *rpc.Client) *Store {
	base := st.Unkeyed()
	switch cl {
	case st.Client:
		return st
	case base.Client:
		return base
	}
	return &Store{Client: cl, parent: base, routes: base.routes}
}

// Unkeyed returns the Store of the long-lived client. Like Subkey and Branch, it overrides the method of rpc.Client.
func (st *Store) Unkeyed() *Store { return cmp.Or(st.parent, st) }

// Subkey returns the Store for the next step of a keyed request.
func (st *Store) Subkey(label string) *Store { return st.On(st.Client.Subkey(label)) }

// Branch returns the Store for one of the concurrent steps of a keyed request.
func (st *Store) Branch(label string, numbers ...int) *Store {
	return st.On(st.Client.Branch(label, numbers...))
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
	if st.Key() == nil || scope.Snapshot(ctx) != nil {
		return st.withSchema(ctx, name, st.findSchema, f)
	}

	// A pinned schema never changes, so f runs only once.
	if err := st.JoinTx(ctx); err != nil {
		return err
	}
	s, err := st.pinnedSchema(ctx, name)
	if err != nil {
		return err
	}
	return f(s)
}

// withSchema is WithTable without pinning. find looks up the schema, and may refuse the wrong kind of table.
func (st *Store) withSchema(ctx context.Context, name string, find schemaFinder, f func(s *Schema) error) error {
	if err := st.JoinTx(ctx); err != nil {
		return err
	}
	if p := scope.Snapshot(ctx); p != nil {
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
