package repl

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// withTables gives a stub the tables t (any), ints (int) and files (bytes, keyed by content). They store nothing.
func withTables(f *stub) *stub {
	for _, t := range [][3]string{{"files", "content", "bytes"}, {"ints", "text", "int"}, {"t", "text", "any"}} { // sorted, as in a directory
		f.directory.Tables = append(f.directory.Tables, message.Table{Name: t[0], Key: t[1], Types: []json.RawMessage{encode(t[2])}})
	}
	return f
}

func (f *stub) MakeTable(_ context.Context, t message.Table) (message.Table, error) {
	f.record(client.AnyVersion, "table", t.Name, t.Key, string(t.Types[0]))
	return t, nil
}

func (f *stub) TablePut(_ context.Context, table, key string, value []byte, when uint64) (client.TableRow, error) {
	if err := text.CheckJSON(value); err != nil {
		return client.TableRow{}, err
	}
	f.record(when, "put", table, key, string(value))
	return client.TableRow{Key: key}, nil
}

func (f *stub) TablePutTTL(ctx context.Context, table, key string, value []byte, when uint64, ttl time.Duration) (client.TableRow, error) {
	defer f.record(client.AnyVersion, "ttl", ttl.String())
	return f.TablePut(ctx, table, key, value, when)
}

func (f *stub) TableLoadTTL(ctx context.Context, table, key string, from io.Reader, when uint64, ttl time.Duration) (client.TableRow, error) {
	defer f.record(client.AnyVersion, "ttl", ttl.String())
	return f.TableLoad(ctx, table, key, from, when)
}

func (f *stub) TableLoad(_ context.Context, table, key string, from io.Reader, when uint64) (client.TableRow, error) {
	b, err := io.ReadAll(from)
	if err == nil && table != "files" {
		err = text.CheckJSON(b)
	}
	if err == nil {
		f.record(when, "load", table, key, string(b))
	}
	return client.TableRow{Key: key}, err
}

func (f *stub) TableRemove(_ context.Context, table, key string, when uint64) error {
	f.record(when, "rm", table, key)
	return nil
}

func (f *stub) TableScan(_ context.Context, table string, q client.TableQuery) ([]client.TableRow, string, error) {
	f.record(client.AnyVersion, "ls", table, q.From)
	return nil, "", nil
}

func (f *stub) TableCount(context.Context, string, string) (uint64, error) { return 2, nil }

func (f *stub) TableRemovePrefix(_ context.Context, table, prefix string) (uint64, error) {
	f.record(client.AnyVersion, "rm prefix", table, prefix)
	return 2, nil
}

func (f *stub) TableGet(_ context.Context, _, key string) (client.TableRow, error) {
	return client.TableRow{Key: key, Value: []byte("1")}, nil
}

func (f *stub) TableSave(_ context.Context, _, key string, _ io.Writer) (client.TableRow, error) {
	return client.TableRow{Key: key, Type: 1}, nil
}
