package tables

import (
	"context"
	"iter"
	"strconv"
	"time"

	"dmalloc/internal/client/feed"
	"dmalloc/internal/client/keywatch"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/tables/fanout"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The kinds of events in a watch on a table.
const (
	// WatchReset tells the watcher to forget all keys: the whole state follows as puts. A watch begins with it unless it resumes.
	// It comes again if the watcher has fallen too far behind, or if the cluster cannot tell what has changed.
	WatchReset  = "reset"
	WatchPut    = "put"    // the key has this value and version
	WatchRemove = "remove" // the key no longer exists; Version is the last one that it is known to have had
	WatchExpire = "expire" // like WatchRemove, because the key's deadline has passed
	WatchReady  = "ready"  // the watcher has the whole state; changes follow
	WatchState  = "state"  // a company has been unreachable for a while, so the state may be stale; or all are reachable again
)

// WatchOptions selects the keys of a watch. The zero value selects the whole table.
type WatchOptions struct {
	Prefix string // as in [TableQuery]
	Key    string // a single key, instead of a prefix
	// Resume is the last Position that an earlier watch with the same table, Prefix and Key has delivered, in any client. The new
	// watch then delivers only what has changed since, if the cluster still knows that. Otherwise it begins with WatchReset.
	Resume string
}

// keyRange returns the stored keys that the options select.
func (o WatchOptions) keyRange(s *kv.Schema) (kv.Range, error) {
	if o.Key == "" {
		return s.PrefixRange(o.Prefix)
	}
	if o.Prefix != "" {
		return kv.Range{}, message.Errorf(message.InvalidArgument, "a watch takes a key or a prefix, not both")
	}
	b, err := s.KeyCodec.Parse(o.Key)
	if err != nil {
		return kv.Range{}, err
	}
	return onlyKey(s.StoredKey(kv.SpaceKeys, b))
}

// onlyKey returns the range that contains only one key. It passes err through, so that it can wrap a call that encodes the key,
// as in onlyKey(storedKey(s, key)).
func onlyKey(stored []byte, err error) (kv.Range, error) {
	r := fanout.KeyRange(string(stored))
	return kv.Range{From: []byte(r.From), Before: []byte(r.Before)}, err
}

// TableEvent is an event of a watch on a table.
type TableEvent struct {
	Kind string
	// Row is the key of a put, a removal or an expiry. A put has the value, unless that is a file that is stored in chunks. All
	// watchers share Value and Bytes, so they must not be modified.
	Row TableRow
	// Silence, for WatchState, is how long a company has been unreachable. It is 0 when all are reachable again.
	Silence time.Duration
	// Position, unless it is empty, replaces the last one as the value for [WatchOptions].Resume.
	Position string

	encoded []byte // Row as JSON, without ms_left, which changes with time; shared by all watchers of the client
}

// restartPosition is the Position of a WatchReset. It is not a valid position, so a watch that resumes at it begins with WatchReset
// again. It replaces the earlier position, which a watcher that has just cleared its keys must not use.
const restartPosition = "0"

// MarshalJSON encodes the event without its kind and position, as HTTP event streams send it. The result must not be modified.
func (e TableEvent) MarshalJSON() ([]byte, error) {
	switch e.Kind {
	case WatchPut:
		if e.encoded == nil {
			return message.JSON(e.Row), nil
		}
		if e.Row.LeftMS == 0 {
			return e.encoded, nil
		}
		// Insert ms_left before the closing brace. Limiting the capacity makes append copy the shared bytes.
		end := len(e.encoded) - 1
		b := append(e.encoded[:end:end], `,"ms_left":`...)
		b = strconv.AppendUint(b, e.Row.LeftMS, 10)
		return append(b, '}'), nil
	case WatchRemove, WatchExpire:
		key := message.JSON(e.Row.Key)
		return []byte(`{"key":` + string(key) + `,"version":` + strconv.FormatUint(e.Row.Version, 10) + `}`), nil
	case WatchState:
		if e.Silence == 0 {
			return []byte(`{"fresh":true}`), nil
		}
		return []byte(`{"fresh":false,"since_ms":` + strconv.FormatInt(e.Silence.Milliseconds(), 10) + `}`), nil
	}
	return []byte("{}"), nil
}

// WatchTable iterates over the state of the selected keys, and then over their changes: WatchReset, a WatchPut for each key,
// WatchReady, and then puts, removals and expiries. A watcher may skip intermediate states of a key, but always reaches the last
// one, and never sees a key's version decrease. Changes of different keys may arrive in another order than they were made.
//
// The watch outlasts elections, failed nodes and restores. A slow watcher delays nobody. The iteration ends with an error when ctx
// ends, or with Missing when the table is dropped. ctx must not carry a transaction or a snapshot.
func (tc *TableClient) WatchTable(ctx context.Context, name string, o WatchOptions) iter.Seq2[TableEvent, error] {
	open := func() (*TableWatch, error) { return tc.OpenTableWatch(ctx, name, o) }
	return follow(ctx, open, func(w *TableWatch) (TableEvent, bool, error) { return w.Next(ctx) })
}

// follow opens a watch, and yields the events that next takes from it, until one of the two functions fails or ctx ends. next
// returns false if there is no event yet.
func follow[E any](
	ctx context.Context,
	open func() (*TableWatch, error),
	next func(*TableWatch) (E, bool, error),
) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		var none E
		w, err := open()
		if err != nil {
			yield(none, err)
			return
		}
		defer w.Close()

		for ctx.Err() == nil {
			e, ok, err := next(w)
			if err != nil {
				yield(none, err)
				return
			}
			if !ok {
				select {
				case <-w.News():
				case <-ctx.Done():
				}
				continue
			}
			if !yield(e, nil) {
				return
			}
		}
		yield(none, ctx.Err())
	}
}

// TableWatch is the pull form of WatchTable: the caller fetches events with Next. Only one goroutine may use it at a time.
type TableWatch struct {
	store  *kv.Store
	schema *kv.Schema      // next replaces it when a value has a newer type
	keys   *keywatch.Watch // delivers the events with stored keys and encoded values
}

// OpenTableWatch starts a watch. ctx limits only the call itself. The caller must call Close.
func (tc *TableClient) OpenTableWatch(ctx context.Context, name string, o WatchOptions) (*TableWatch, error) {
	return tc.openWatch(ctx, name, o.keyRange, o.Resume)
}

func (tc *TableClient) openWatch(ctx context.Context, name string, keys selector, resume string) (*TableWatch, error) {
	w, s, err := tc.watches.Open(ctx, name, keys, resume)
	if err != nil {
		return nil, err
	}
	return &TableWatch{store: tc.store, schema: s, keys: w}, nil
}

// News returns a channel that receives a value when Next, having returned false, may have an event or an error.
func (w *TableWatch) News() <-chan struct{} { return w.keys.News() }

// Position returns a position that is at least as recent as that of the last event, or "" if there is none at the moment. An old
// position cannot be resumed, even if the watched keys have not changed.
func (w *TableWatch) Position() string { return w.keys.Position() }

// Close ends the watch.
func (w *TableWatch) Close() { w.keys.Close() }

// sharedRow is a change that is converted to JSON once, for all watchers of one client.
type sharedRow struct {
	row     TableRow
	encoded []byte
	err     error
}

// Next returns the next event, or false if there is none yet. It blocks only to look up a value type that has been added to the
// table. After an error the watch has ended.
func (w *TableWatch) Next(ctx context.Context) (TableEvent, bool, error) {
	x, ok, err := w.next(ctx)
	if !ok {
		return TableEvent{}, false, err
	}

	e := TableEvent{Kind: kindOf(x), Silence: x.Silence, Position: x.Position}
	// x.Change and x.Shared are set only for an event about a key. WatchReady and WatchState need no more fields, and so have
	// no case.
	switch c := x.Change; e.Kind {
	case WatchReset:
		e.Position = restartPosition
	case WatchRemove, WatchExpire:
		e.Row.Version = c.Before // the version before the removal
		e.Row.Key, err = w.schema.KeyText([]byte(c.Key))
	case WatchPut:
		// The first watcher that takes a change converts it, and the others reuse the result.
		x.Shared.Decode.Do(func() {
			stored := message.Row{
				Key:     []byte(c.Key),
				Version: c.Version,
				Kind:    c.Kind,
				Size:    uint64(len(c.Value)),
				Value:   c.Value,
			}
			const withValue = true
			row, err := listedRow(w.schema, stored, withValue)
			x.Shared.Decoded = &sharedRow{row: row, encoded: message.JSON(row), err: err}
		})
		shared := x.Shared.Decoded.(*sharedRow)
		e.Row = shared.row
		e.encoded = shared.encoded
		err = shared.err
		e.Row.LeftMS = uint64(timeLeft(c).Milliseconds())
	}
	return e, err == nil, err
}

// next returns the next event, with its key and value as they are stored. Next and Table.nextEvent decode it with w.schema.
//
// A value may have a type that was added to the table after w.schema was read. next then reloads the schema first. The event
// has already been taken from w.keys and cannot be put back, so next retries a failed reload until ctx ends or the table is
// dropped. If it gives up, it closes the watch, which would otherwise skip the event.
func (w *TableWatch) next(ctx context.Context) (keywatch.Event, bool, error) {
	if err := scope.Refuse(ctx); err != nil {
		return keywatch.Event{}, false, err
	}
	e, ok, err := w.keys.Next()
	if !ok || kindOf(e) != WatchPut {
		return e, ok, err
	}

	kind := e.Change.Kind &^ chunkedFlag // the number of the value's type, not the kind of the event
	_, err = w.schema.TypeOf(kind)
	for err != nil { // the value's type is newer than w.schema, so reload the schema until it has that type
		err = w.store.WithTable(ctx, w.schema.Name, func(s *kv.Schema) error {
			if s.ID != w.schema.ID {
				return message.Errorf(message.Missing, "the watch has ended because table %s was dropped", s.Name)
			}
			w.schema = s
			_, err := s.TypeOf(kind)
			return err
		})
		if err == nil {
			break
		}
		retry := message.CodeOf(err) != message.Missing && wait.Sleep(ctx, feed.MinBackoff)
		if !retry {
			w.keys.Close() // the event is lost
			return e, false, err
		}
	}
	return e, true, nil
}

// kindOf returns the Watch constant for an event.
func kindOf(e keywatch.Event) string {
	switch {
	case e.Kind == keywatch.Reset:
		return WatchReset
	case e.Kind == keywatch.Ready:
		return WatchReady
	case e.Kind == keywatch.Reach: // a company has become unreachable, or all are reachable again
		return WatchState
	case e.Change.Version != 0:
		return WatchPut
	case e.Change.Expired:
		return WatchExpire
	}
	return WatchRemove
}

// timeLeft returns how long a key lives from now; 0 if it does not expire.
func timeLeft(c *fanout.Change) time.Duration {
	if c.Expires == 0 {
		return 0
	}
	return message.TimeLeft(uint64(c.Expires), uint64(time.Now().UnixMilli()))
}

// EntryEvent is an event of a watch on a [Table]. A put has the whole entry. A removal or an expiry has the key, and the last
// version that it is known to have had.
type EntryEvent[K, V any] struct {
	Kind string // WatchReset, WatchPut, WatchRemove, WatchExpire, WatchReady or WatchState
	TableEntry[K, V]
	Silence time.Duration // for WatchState: how long a company has been unreachable; 0 when all are reachable again
}

// Watch iterates over the state of the keys that begin with a prefix, which is given as for Scan, and then over their changes.
// [TableClient.WatchTable] describes the events.
func (t *Table[K, V]) Watch(ctx context.Context, prefix ...any) iter.Seq2[EntryEvent[K, V], error] {
	return t.watch(ctx, prefixSelector[K](prefix))
}

// WatchKey is Watch for a single key.
func (t *Table[K, V]) WatchKey(ctx context.Context, key K) iter.Seq2[EntryEvent[K, V], error] {
	return t.watch(ctx, func(s *kv.Schema) (kv.Range, error) {
		if _, err := prefixSelector[K](nil)(s); err != nil { // K must be a type that keys can be decoded into
			return kv.Range{}, err
		}
		return onlyKey(storedKey(s, key))
	})
}

func (t *Table[K, V]) watch(ctx context.Context, keys selector) iter.Seq2[EntryEvent[K, V], error] {
	open := func() (*TableWatch, error) { return t.tc.openWatch(ctx, t.name, keys, "") }
	return follow(ctx, open, func(w *TableWatch) (EntryEvent[K, V], bool, error) { return t.nextEvent(ctx, w) })
}

// nextEvent is TableWatch.Next for a typed watch.
func (t *Table[K, V]) nextEvent(ctx context.Context, w *TableWatch) (e EntryEvent[K, V], ok bool, err error) {
	x, ok, err := w.next(ctx)
	if !ok {
		return e, false, err
	}

	c := x.Change
	e.Kind = kindOf(x)
	e.Silence = x.Silence
	if c == nil { // the event is not about a key
		return e, true, nil
	}
	if e.Kind == WatchPut {
		row := message.Row{
			Key:     []byte(c.Key),
			Version: c.Version,
			Kind:    c.Kind,
			Value:   c.Value,
			TTL:     timeLeft(c),
		}
		err = t.decodeEntry(w.schema, row, &e.TableEntry)
	} else {
		e.Version = c.Before // the version before the removal
		e.Key, err = decodeKey[K](w.schema, []byte(c.Key))
	}
	return e, err == nil, err
}
