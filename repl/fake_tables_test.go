package repl

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// fakeTables records what the shell asks of tables. It stores nothing.
type fakeTables struct{ calls []string }

// withTables gives a fake the tables t (any), ints (int) and files (bytes, keyed by content).
func withTables(f *fake) *fakeTables {
	tables := &fakeTables{}
	f.noTables = noTables{tables}
	for _, t := range [][3]string{{"files", "content", "bytes"}, {"ints", "text", "int"}, {"t", "text", "any"}} { // sorted, as in a directory
		x := message.Table{Name: t[0], Key: t[1]}
		x.Types = append(x.Types, encode(t[2]))
		f.spaces = append(f.spaces, x)
	}
	return tables
}

func (f *fakeTables) record(when uint64, words ...string) {
	if when != client.AnyVersion {
		words = append(words, fmt.Sprintf("if %d", when))
	}
	f.calls = append(f.calls, strings.Join(words, "|"))
}

func (f *fakeTables) MakeTable(_ context.Context, t message.Table) (message.Table, error) {
	f.record(client.AnyVersion, "table", t.Name, t.Key, string(t.Types[0]))
	return t, nil
}

func (f *fakeTables) TablePut(_ context.Context, table, key string, value []byte, when uint64) (client.TableRow, error) {
	if err := text.CheckJSON(value); err != nil {
		return client.TableRow{}, err
	}
	f.record(when, "put", table, key, string(value))
	return client.TableRow{Key: key}, nil
}

func (f *fakeTables) TablePutTTL(ctx context.Context, table, key string, value []byte, when uint64, ttl time.Duration) (client.TableRow, error) {
	defer f.record(client.AnyVersion, "ttl", ttl.String())
	return f.TablePut(ctx, table, key, value, when)
}

func (f *fakeTables) TableLoadTTL(ctx context.Context, table, key string, from io.Reader, when uint64, ttl time.Duration) (client.TableRow, error) {
	defer f.record(client.AnyVersion, "ttl", ttl.String())
	return f.TableLoad(ctx, table, key, from, when)
}

func (f *fakeTables) TableLoad(_ context.Context, table, key string, from io.Reader, when uint64) (client.TableRow, error) {
	b, err := io.ReadAll(from)
	if err == nil && table != "files" {
		err = text.CheckJSON(b)
	}
	if err == nil {
		f.record(when, "load", table, key, string(b))
	}
	return client.TableRow{Key: key}, err
}

func (f *fakeTables) TableRemove(_ context.Context, table, key string, when uint64) error {
	f.record(when, "rm", table, key)
	return nil
}

func (f *fakeTables) TableScan(_ context.Context, table string, q client.TableQuery) ([]client.TableRow, string, error) {
	f.record(client.AnyVersion, "ls", table, q.From)
	return nil, "", nil
}

func (f *fakeTables) TableCount(context.Context, string, string) (uint64, error) { return 2, nil }

func (f *fakeTables) TableRemovePrefix(_ context.Context, table, prefix string) (uint64, error) {
	f.record(client.AnyVersion, "rm prefix", table, prefix)
	return 2, nil
}

func (f *fakeTables) TableGet(_ context.Context, _, key string) (client.TableRow, error) {
	return client.TableRow{Key: key, Value: []byte("1")}, nil
}

func (f *fakeTables) TableSave(_ context.Context, _, key string, _ io.Writer) (client.TableRow, error) {
	return client.TableRow{Key: key, Type: 1}, nil
}

func (f *fakeTables) TablePlace(context.Context, string, string) (message.CompanyID, error) {
	return 1, nil
}

func (f *fakeTables) DropTable(context.Context, string) error         { return nil }
func (f *fakeTables) Tables(context.Context) ([]message.Table, error) { return nil, nil }
func (f *fakeTables) TableTidy(context.Context, string) (int, error)  { return 0, nil }
