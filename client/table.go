package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"math"
	dice "math/rand/v2"
	"slices"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/table"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// AnyVersion, ExistingVersion and NoVersion are conditions of TablePut and TableRemove, beside the version that the key is to have.
const (
	AnyVersion      = math.MaxUint64          // whatever is there
	ExistingVersion = message.ExistingVersion // only if the key exists, at any version
	NoVersion       = 0                       // only if the key is not there
)

// shelf is a table as the directory has it, with all that is read from its texts.
type shelf struct {
	message.Table
	id    string
	key   table.Key
	types []*table.Type
	mark  uint64 // the version that a change expects of the mark: 0, except in formerNamespace
}

// A company has a table's keys behind its id and one of these bytes.
const (
	spaceGone   = 0 // one key, the mark: while it is there, no other key of the table is changed
	spaceKeys   = message.TableKeys
	spacePieces = 2 // of values by content that are too large for one
	spaceNotes  = 3 // about documents: see mirror.go
)

// What the mark says by the type of its value.
const (
	markGone     = 1 // the table is being removed
	markReadonly = 2 // it is a namespace that is only read
)

// removed is that a table was removed, and perhaps made again under another id.
func (s *shelf) removed() error {
	if s.mark != 0 {
		return message.Errorf(message.Missing, "there is no namespace %s; ns ls lists them, and ns add makes one", message.Quote(s.Name))
	}
	if s.Pager != nil {
		return message.Errorf(message.Missing, "the namespace %s is being removed; ns rm %s ends that, and then another can have its name", s.Name, s.Name)
	}
	return message.Errorf(message.Missing, "the table is being removed; kv drop %s ends that, and then another can have its name", s.Name)
}

// shelved is a table of a directory, nil if it has none of that name.
func (h *Heap) shelved(d *message.Directory, name string) (*shelf, error) {
	t := d.Table(name)
	if t == nil {
		return nil, message.Errorf(message.Missing, "there is no table %s; kv tables lists them", message.Quote(name))
	}
	if old, ok := h.shelves.Load(name); ok {
		if s := old.(*shelf); s.ID == t.ID && s.Companies == t.Companies && samePager(s.Pager, t.Pager) && slices.EqualFunc(s.Types, t.Types, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
			return s, nil
		}
	}
	s := &shelf{Table: *t}
	id, err := hex.DecodeString(t.ID)
	if err != nil {
		return nil, message.Errorf(message.Corrupt, "the table %s has the id %s, which is none", name, message.Quote(t.ID))
	}
	s.id = string(id)
	if s.key, err = table.ParseKey(t.Key); err != nil {
		return nil, err
	}
	for _, text := range t.Types {
		x, err := table.ParseType(text)
		if err != nil {
			return nil, err
		}
		s.types = append(s.types, x)
	}
	h.shelves.Store(name, s)
	return s, nil
}

// inTable has f work with a table as this client knows it. If that does not work out, and the table has changed since, f does it again.
func (h *Heap) inTable(ctx context.Context, name string, f func(s *shelf) error) error {
	if !h.pins() || pastOf(ctx) != nil {
		return h.onShelf(ctx, name, h.shelved, f)
	}
	if txOf(ctx) != nil {
		if _, err := h.join(ctx); err != nil {
			return err
		}
	}
	s, err := h.pinnedTable(ctx, name)
	if err != nil {
		return err
	}
	return f(s)
}

// onShelf is inTable for tables that find finds in a directory.
func (h *Heap) onShelf(ctx context.Context, name string, find func(*message.Directory, string) (*shelf, error), f func(s *shelf) error) error {
	if txOf(ctx) != nil {
		if _, err := h.join(ctx); err != nil {
			return err
		}
	}
	if p := pastOf(ctx); p != nil {
		return inPast(p, name, find, f)
	}
	if h.mayRepeat(ctx) {
		return h.onKeyedShelf(ctx, name, find, f)
	}
	s, err := find(h.directory(), name)
	if err == nil {
		err = f(s)
	}
	if c := message.CodeOf(err); c != message.InvalidArgument && c != message.Missing && c != message.Forbidden {
		return err
	}
	d, lost := h.decided(scope.Without(ctx))
	if lost != nil {
		return cmp.Or(lost, err)
	}
	now, gone := find(d, name)
	if gone != nil || now == s {
		return cmp.Or(gone, err)
	}
	return f(now)
}

// newest is the type of values that are put now, and its number.
func (s *shelf) newest() (*table.Type, uint64) { return s.types[len(s.types)-1], uint64(len(s.types)) }

// full is a key as companies have it.
func (s *shelf) full(space byte, key []byte) ([]byte, error) {
	b := append(append([]byte(s.id), space), key...)
	if len(b) > message.MaxKey {
		return nil, message.Errorf(message.InvalidArgument, "the key has %d bytes, and at most %d are possible", len(key), message.MaxKey-len(s.id)-1)
	}
	return b, nil
}

// place is the company that has a key. A document's follows from its name, not from the table's id. So it is the same in a namespace that was
// removed and made again, and its versions go on growing (DIRECTORY16).
func (s *shelf) place(full []byte) message.CompanyID {
	if s.Pager != nil {
		full = append([]byte(s.Name), full[len(s.id):]...)
	}
	return table.Place(full, s.Companies)
}

// all are the companies that may have keys of the table.
func (s *shelf) all() []message.CompanyID {
	all := make([]message.CompanyID, 0, s.Companies)
	for c := 1; c < s.Companies; c++ {
		all = append(all, message.CompanyID(c))
	}
	return all
}

func (s *shelf) gone() []byte { return append([]byte(s.id), spaceGone) }

// fetch reads a key. Version 0 means that it is not there.
func (h *Heap) fetch(ctx context.Context, s *shelf, full []byte) (keyed, error) {
	c := s.place(full)
	if tx := txOf(ctx); tx != nil {
		tx.inUse(c, s)
		return tx.getKey(c, full)
	}
	if p := pastOf(ctx); p != nil {
		v, kind, version, err := p.Get(c, full)
		return keyed{value: v, kind: kind, version: version}, err
	}
	k, err := h.getKey(ctx, c, full)
	if err != nil || k.version != 0 {
		return k, err
	}
	mark, err := h.getKey(ctx, c, s.gone())
	if err == nil && mark.version != 0 && mark.kind != markReadonly {
		err = s.removed()
	}
	return k, err
}

// put changes a key, or drops it if the value is nil, if it has the version when.
func (h *Heap) put(ctx context.Context, s *shelf, full, value []byte, kind, when uint64) (uint64, error) {
	c := s.place(full)
	if pastOf(ctx) != nil {
		return 0, errPast
	}
	if tx := txOf(ctx); tx != nil {
		return tx.put(c, s, full, value, kind, when)
	}
	x := message.Item{Kind: message.SetKey, Key: full, Value: kind, Data: value}
	if value == nil {
		x = message.Item{Kind: message.DropKey, Key: full}
	}
	version, _, err := h.changeKey(ctx, c, s, when, x)
	return version, err
}

// changeKey makes a change of one key if that has the version when, and returns the new one with what the company said of it.
func (h *Heap) changeKey(ctx context.Context, c message.CompanyID, s *shelf, when uint64, change message.Item) (version uint64, said []byte, err error) {
	if when == ExistingVersion {
		return h.changeExisting(ctx, c, s, change)
	}
	items := []message.Item{{Kind: message.CheckKey, Key: s.gone(), Value: s.mark}}
	if when != AnyVersion {
		items = append(items, message.Item{Kind: message.CheckKey, Key: change.Key, Value: when})
	}
	items = append(items, change)
	if h.mayRepeat(ctx) {
		return h.changeKeyOnce(ctx, c, s, when, items)
	}
	for {
		a, err := h.changeKeys(ctx, c, items...)
		if err == nil {
			return a.Length, a.Data, nil
		}
		if message.CodeOf(err) != message.Conflict {
			return 0, nil, s.explainFull(err, a, c, change.Key)
		}
		for _, x := range items[:len(items)-1] {
			k, lost := h.getKey(ctx, c, x.Key)
			switch {
			case lost != nil:
				return 0, nil, lost
			case k.version != x.Value && string(x.Key) == string(change.Key):
				return k.version, nil, conflict(k.version, when)
			case k.version != x.Value && k.kind == markReadonly:
				return 0, nil, s.readonly()
			case k.version != x.Value:
				return 0, nil, s.removed()
			}
		}
		if !wait.Sleep(ctx, dice.N(txLastPause/10)) { // a transaction has it, and will soon be over
			return 0, nil, err
		}
	}
}

// explainFull rewords a refusal for lack of space, because a key cannot move to another company. Other errors pass unchanged.
func (s *shelf) explainFull(err error, a *message.Message, c message.CompanyID, key []byte) error {
	if message.CodeOf(err) != message.OutOfMemory || a == nil {
		return err
	}
	return message.Errorf(message.OutOfMemory, "nothing was done: %s belongs to company %s, which has room for %s; free space in company %s; `companies` shows its usage",
		s.called(key), c, message.SizeText(a.Value), c)
}

func conflict(is, when uint64) error {
	switch {
	case when == ExistingVersion:
		return errAbsent
	case is == NoVersion:
		return message.Errorf(message.Conflict, "the key is not there, and version %d was expected; nothing was done", when)
	case when == NoVersion:
		return message.Errorf(message.Conflict, "the key is there already, at version %d; nothing was done", is)
	}
	return message.Errorf(message.Conflict, "the key is at version %d, not %d; nothing was done", is, when)
}

// A Tx is a context: that of its Atomically, with the transaction as its scope.

func (tx *Tx) Deadline() (time.Time, bool) { return tx.ctx.Deadline() }
func (tx *Tx) Done() <-chan struct{}       { return tx.ctx.Done() }
func (tx *Tx) Err() error                  { return tx.ctx.Err() }
func (tx *Tx) Value(key any) any {
	if key == (scope.Key{}) {
		return tx
	}
	return tx.ctx.Value(key)
}

func txOf(ctx context.Context) *Tx {
	tx, _ := ctx.Value(scope.Key{}).(*Tx)
	return tx
}

// inUse has the transaction fail if a table that it uses is removed.
func (tx *Tx) inUse(c message.CompanyID, s *shelf) {
	mark := s.gone()
	switch {
	case slices.ContainsFunc(tx.items, func(x txItem) bool { return x.company == c && string(x.Key) == string(mark) }):
	case s.writable() == nil:
		tx.checkKey(c, mark, 0)
	default: // it has one, and the namespace cannot be removed while it has
		if _, err := tx.getKey(c, mark); err != nil {
			tx.checkKey(c, mark, 0)
		}
	}
}

func (tx *Tx) put(c message.CompanyID, s *shelf, full, value []byte, kind, when uint64) (uint64, error) {
	tx.inUse(c, s)
	if when != AnyVersion {
		k, err := tx.getKey(c, full)
		if err != nil {
			return 0, err
		}
		if !k.meets(when) {
			return k.version, conflict(k.version, when)
		}
	}
	if value == nil {
		tx.dropKey(c, full)
	} else {
		tx.setKey(c, full, value, kind)
	}
	return 0, nil
}

// MakeTable makes a table, if there is none of its name, and else gives the values of that one a newer type. Name, Key and one of
// Types are needed. Taken means that there is a table of that name whose keys or values are others.
func (h *Heap) MakeTable(ctx context.Context, t message.Table) (message.Table, error) {
	if txOf(ctx) != nil {
		return t, message.Errorf(message.InvalidArgument, "a table cannot be made in a transaction; make it before")
	}
	for _, text := range t.Types {
		if err := table.CheckType(text); err != nil {
			return t, err
		}
	}
	if h.key != nil {
		return h.defineOnce(ctx, func(h *Heap) (message.Table, error) { return h.MakeTable(ctx, t) })
	}
	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return t, err
	}
	t.ID = hex.EncodeToString(id[:])
	if err := h.Change(ctx, message.TABLEADD, t); err != nil {
		return t, err
	}
	d, err := h.decided(ctx)
	if err != nil {
		return t, err
	}
	s, err := h.shelved(d, t.Name)
	if err != nil {
		return t, err
	}
	return s.Table, nil
}

// Tables lists the tables in alphabetical order.
func (h *Heap) Tables(ctx context.Context) ([]message.Table, error) {
	d, err := h.catalog(ctx)
	if err != nil {
		return nil, err
	}
	return append([]message.Table{}, d.Tables...), nil
}

// dropBatch is how many keys of a table go in one entry.
const dropBatch = 512

// DropTable removes a table with all that is in it. If it fails on its way, the table takes no more changes, and DropTable goes on.
func (h *Heap) DropTable(ctx context.Context, name string) error {
	return h.drop(ctx, name, h.unspaced)
}

// unspaced is a table that is no namespace.
func (h *Heap) unspaced(d *message.Directory, name string) (*shelf, error) {
	s, err := h.shelved(d, name)
	if err == nil && s.Pager != nil {
		return nil, message.Errorf(message.InvalidArgument, "%s is a namespace of documents; ns rm %s removes it", name, name)
	}
	return s, err
}

func (h *Heap) drop(ctx context.Context, name string, find func(*message.Directory, string) (*shelf, error)) error {
	if txOf(ctx) != nil {
		return message.Errorf(message.InvalidArgument, "a table cannot be removed in a transaction")
	}
	d, err := h.decided(ctx)
	if err != nil {
		return err
	}
	// d was read before changeOnce found the request undecided, so it cannot have a table that was created after the removal.
	return changeOnce(ctx, h, message.TABLEDROP, func(h *Heap) error {
		s, err := find(d, name)
		if err != nil {
			return err
		}
		if err := s.writable(); err != nil {
			return err
		}
		if err := wait.Each(s.all(), func(c message.CompanyID) error { return h.emptyTable(ctx, c, s) }); err != nil {
			return err
		}
		return h.Change(ctx, message.TABLEDROP, s.Table)
	})
}

// emptyTable removes the keys of a table from a company, once nobody can set any more.
func (h *Heap) emptyTable(ctx context.Context, c message.CompanyID, s *shelf) error {
	gone := message.Item{Kind: message.SetKey, Key: s.gone(), Value: markGone}
	if err := h.insist(ctx, c, gone); err != nil {
		return err
	}
	from, before := append([]byte(s.id), spaceKeys), append([]byte(s.id), math.MaxUint8)
	for {
		rows, _, err := h.scanKeys(ctx, c, from, before, dropBatch)
		if err != nil || len(rows) == 0 {
			return err
		}
		items := make([]message.Item, len(rows))
		for i, r := range rows {
			items[i] = message.Item{Kind: message.DropKey, Key: r.Key}
		}
		if err := h.insist(ctx, c, items...); err != nil {
			return err
		}
	}
}

// insist changes keys, and waits for transactions that have them.
func (h *Heap) insist(ctx context.Context, c message.CompanyID, items ...message.Item) error {
	for {
		_, err := h.changeKeys(ctx, c, items...)
		if message.CodeOf(err) != message.Conflict || !wait.Sleep(ctx, dice.N(txLastPause/10)) {
			return err
		}
	}
}

// called is a key, with its table, as people write it.
func (s *shelf) called(full []byte) string {
	key, err := s.key.Text(full[len(s.id)+1:])
	if err != nil {
		return s.Name
	}
	return message.Quote(s.Name + "/" + key)
}

// plain refuses to change a document as if it were any value.
func (s *shelf) plain() error {
	if s.Pager != nil {
		return message.Errorf(message.InvalidArgument, "%s is a namespace, and kv only reads its documents; doc changes them", s.Name)
	}
	return nil
}

// errNoKey is that a key is not there.
func errNoKey(name, key string) error {
	return message.Errorf(message.Missing, "%s has no key %s; kv ls %s lists its keys", name, message.Quote(key), name)
}
