package stub

import (
	"context"
	"encoding/json"
	"io"
	"iter"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// WithTables gives a stub the tables t (any), ints (int) and files (bytes, keyed by content). They store nothing.
func WithTables(f *Cluster) *Cluster {
	add := func(name, keyType, valueType string) {
		table := message.Table{Name: name, Key: keyType, Types: []json.RawMessage{format.JSON(valueType)}}
		f.Metadata.Tables = append(f.Metadata.Tables, table)
	}
	// Tables are sorted by name, as in a directory.
	add("files", "content", "bytes")
	add("ints", "text", "int")
	add("t", "text", "any")
	return f
}

func (f *Cluster) MakeTable(_ context.Context, t message.Table) (message.Table, error) {
	f.record(client.AnyVersion, "table", t.Name, t.Key, string(t.Types[0]))
	return t, nil
}

func (f *Cluster) TablePut(
	_ context.Context, table, key string, value []byte, ifVersion uint64,
) (client.TableRow, error) {
	if err := text.CheckJSON(value); err != nil {
		return client.TableRow{}, err
	}
	f.record(ifVersion, "put", table, key, string(value))
	return client.TableRow{Key: key}, nil
}

func (f *Cluster) TablePutTTL(
	ctx context.Context, table, key string, value []byte, ifVersion uint64, ttl time.Duration,
) (client.TableRow, error) {
	defer f.record(client.AnyVersion, "ttl", ttl.String())
	return f.TablePut(ctx, table, key, value, ifVersion)
}

func (f *Cluster) TableLoadTTL(
	ctx context.Context, table, key string, from io.Reader, ifVersion uint64, ttl time.Duration,
) (client.TableRow, error) {
	defer f.record(client.AnyVersion, "ttl", ttl.String())
	return f.TableLoad(ctx, table, key, from, ifVersion)
}

func (f *Cluster) TableLoad(
	_ context.Context, table, key string, from io.Reader, ifVersion uint64,
) (client.TableRow, error) {
	b, err := io.ReadAll(from)
	if err == nil && table != "files" {
		err = text.CheckJSON(b)
	}
	if err == nil {
		f.record(ifVersion, "load", table, key, string(b))
	}
	return client.TableRow{Key: key}, err
}

func (f *Cluster) TableRemove(_ context.Context, table, key string, ifVersion uint64) error {
	f.record(ifVersion, "rm", table, key)
	return nil
}

func (f *Cluster) TableIncrement(
	_ context.Context, table, key string, delta int64, _ time.Duration,
) (client.TableCounter, error) {
	f.record(client.AnyVersion, "incr", table, key)
	return client.TableCounter{Key: key, Value: delta}, nil
}

func (f *Cluster) TableExpire(_ context.Context, table, key string, ifVersion uint64, _ time.Duration) error {
	f.record(ifVersion, "expire", table, key)
	return nil
}

func (f *Cluster) TablePersist(_ context.Context, table, key string, ifVersion uint64) error {
	f.record(ifVersion, "persist", table, key)
	return nil
}

func (f *Cluster) TableScan(_ context.Context, table string, q client.TableQuery) ([]client.TableRow, string, error) {
	f.record(client.AnyVersion, "ls", table, q.From)
	return nil, "", nil
}

func (f *Cluster) TableCount(context.Context, string, string) (uint64, error) { return 2, nil }

func (f *Cluster) TableRemovePrefix(_ context.Context, table, prefix string) (uint64, error) {
	f.record(client.AnyVersion, "rm prefix", table, prefix)
	return 2, nil
}

func (f *Cluster) TableGet(_ context.Context, _, key string) (client.TableRow, error) {
	return client.TableRow{Key: key, Value: []byte("1")}, nil
}

func (f *Cluster) TableSave(_ context.Context, _, key string, _ io.Writer) (client.TableRow, error) {
	return client.TableRow{Key: key, Type: 1}, nil
}

// WatchTable delivers one event of each kind, and then waits. A watch on the table named "dropped" ends with an error instead, and
// one on "none" fails at once.
func (*Cluster) WatchTable(
	ctx context.Context, table string, _ client.WatchOptions,
) iter.Seq2[client.TableEvent, error] {
	return func(yield func(client.TableEvent, error) bool) {
		if table == "none" {
			yield(client.TableEvent{}, message.Errorf(message.Missing, "table none does not exist"))
			return
		}

		row := client.TableRow{Key: "=a\x1b", Value: json.RawMessage(`"x"`), Version: 7, Type: 1, Size: 2, LeftMS: 30_000}
		for _, e := range []client.TableEvent{
			{Kind: client.WatchReset},
			{Kind: client.WatchPut, Row: row},
			{Kind: client.WatchReady},
			{Kind: client.WatchExpire, Row: client.TableRow{Key: "b", Version: 7}},
			{Kind: client.WatchRemove, Row: client.TableRow{Key: "c", Version: 8}},
			{Kind: client.WatchState, Silence: 3 * time.Second},
			{Kind: client.WatchState},
			{Kind: client.WatchReset},
			{Kind: client.WatchReady},
		} {
			if !yield(e, nil) {
				return
			}
		}

		if table == "dropped" {
			yield(client.TableEvent{}, message.Errorf(message.Missing, "the table was dropped"))
			return
		}
		<-ctx.Done()
		yield(client.TableEvent{}, ctx.Err())
	}
}
