package web

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// fakeKeys has one table, whose values are JSON. Values by content all have the key 00.
type fakeKeys struct {
	made    []message.Table
	rows    []client.TableRow
	version uint64
}

func (f *fakeKeys) MakeTable(_ context.Context, t message.Table) (message.Table, error) {
	f.made = []message.Table{t}
	return t, nil
}

func (f *fakeKeys) DropTable(context.Context, string) error {
	f.made, f.rows = nil, nil
	return nil
}

func (f *fakeKeys) Tables(context.Context) ([]message.Table, error) { return f.made, nil }

func (f *fakeKeys) TableScan(_ context.Context, _ string, q client.TableQuery) (rows []client.TableRow, next string, err error) {
	for _, r := range f.rows {
		if r.Key >= q.From && strings.HasPrefix(r.Key, q.Prefix) {
			if !q.Values {
				r.Value = nil
			}
			rows = append(rows, r)
		}
	}
	if len(rows) > q.Limit {
		return rows[:q.Limit], rows[q.Limit].Key, nil
	}
	return rows, "", nil
}

func (f *fakeKeys) TableCount(ctx context.Context, table, prefix string) (uint64, error) {
	rows, _, err := f.TableScan(ctx, table, client.TableQuery{Prefix: prefix, Limit: len(f.rows)})
	return uint64(len(rows)), err
}

func (f *fakeKeys) TableRemovePrefix(_ context.Context, _, prefix string) (uint64, error) {
	before := len(f.rows)
	f.rows = slices.DeleteFunc(f.rows, func(r client.TableRow) bool { return strings.HasPrefix(r.Key, prefix) })
	return uint64(before - len(f.rows)), nil
}

func (f *fakeKeys) TableLoadTTL(ctx context.Context, table, key string, from io.Reader, when uint64, _ time.Duration) (client.TableRow, error) {
	return f.TableLoad(ctx, table, key, from, when)
}

func (f *fakeKeys) TableLoad(_ context.Context, _, key string, from io.Reader, when uint64) (client.TableRow, error) {
	b, err := io.ReadAll(from)
	if err != nil {
		return client.TableRow{}, err
	}
	if key == "" {
		key = "00"
	}
	if at := f.find(key); at >= 0 {
		if !fakeMeets(f.rows[at].Version, when) {
			return client.TableRow{}, message.Errorf(message.Conflict, "it has another version")
		}
		f.rows = slices.Delete(f.rows, at, at+1)
	} else if !fakeMeets(client.NoVersion, when) {
		return client.TableRow{}, message.Errorf(message.Conflict, "it does not exist")
	}
	f.version++
	row := client.TableRow{Key: key, Value: b, Version: f.version, Type: 1, Size: uint64(len(b))}
	f.rows = append(f.rows, row)
	slices.SortFunc(f.rows, func(a, b client.TableRow) int { return strings.Compare(a.Key, b.Key) })
	row.Value = nil
	return row, nil
}

func fakeMeets(version, when uint64) bool {
	return when == client.AnyVersion || when == version || when == client.ExistingVersion && version != client.NoVersion
}

func (f *fakeKeys) find(key string) int {
	return slices.IndexFunc(f.rows, func(r client.TableRow) bool { return r.Key == key })
}

func (f *fakeKeys) TableSend(_ context.Context, _, key string, begin func(client.TableRow), w io.Writer) (client.TableRow, error) {
	at := f.find(key)
	if at < 0 {
		return client.TableRow{}, message.Errorf(message.Missing, "there is no key %s", message.Quote(key))
	}
	begin(f.rows[at])
	_, err := w.Write(f.rows[at].Value)
	return f.rows[at], err
}

func (f *fakeKeys) TableRemove(_ context.Context, _, key string, when uint64) error {
	at := f.find(key)
	if at < 0 {
		return message.Errorf(message.Missing, "there is no key %s", message.Quote(key))
	}
	if !fakeMeets(f.rows[at].Version, when) {
		return message.Errorf(message.Conflict, "it has another version")
	}
	f.rows = slices.Delete(f.rows, at, at+1)
	return nil
}

var goodTableRequests = []goodRequest{
	{"makeTable", "PUT", "/v1/tables/accounts", `{"keys":"text","type":{"a":"int"}}`, 200, `{"name":"accounts","id":"","key":"text","types":[{"a":"int"}],"companies":0}`},
	{"listTables", "GET", "/v1/tables", "", 200, `{"tables":[{"name":"accounts",…}]}`},
	{"putValue", "PUT", "/v1/tables/accounts/bob", `{"a":1}`, 200, `{"key":"bob","version":1,"type":1,"size":7}`},
	{"putValue", "PUT", "/v1/tables/accounts/alice", `{"a":2}`, 200, `{"key":"alice",…`},
	{"putContent", "POST", "/v1/tables/accounts", `{"a":3}`, 201, `{"key":"00",…`},
	{"getValue", "GET", "/v1/tables/accounts/alice", "", 200, `{"a":2}`},
	{"listKeys", "GET", "/v1/tables/accounts?from=a&limit=1", "", 200, `{"keys":[{"key":"alice","version":2,"type":1,"size":7}],"next":"bob"}`},
	{"listKeys", "GET", "/v1/tables/accounts?prefix=b&values=true", "", 200, `{"keys":[{"key":"bob","value":{"a":1},"version":1,"type":1,"size":7}],"next":""}`},
	{"listKeys", "GET", "/v1/tables/accounts?count=true", "", 200, `{"keys":[],"next":"","count":3}`},
	{"removePrefix", "POST", "/v1/tables/accounts/remove", `{"prefix":"b"}`, 200, `{"removed":1}`},
	{"removeKey", "DELETE", "/v1/tables/accounts/alice", "", 204, ""},
	{"dropTable", "DELETE", "/v1/tables/accounts", "", 204, ""},
}

// A value's ETag is its version, and the conditions of HTTP are about it.
func TestValueConditions(t *testing.T) {
	s, _ := newServer(t, nil)
	for _, x := range []struct {
		method, body, header string
		status               int
	}{
		{"PUT", "1", "If-Match: *", 412},
		{"PUT", "1", "If-None-Match: *", 200},
		{"PUT", "1", "If-None-Match: *", 412},
		{"GET", "", `If-None-Match: "7", "1"`, 304},
		{"GET", "", `If-None-Match: "7"`, 200},
		{"GET", "", `If-Match: "1"`, 200},
		{"GET", "", `If-Match: "7"`, 412},
		{"PUT", "2", `If-Match: "1"`, 200},
		{"PUT", "3", `If-Match: "1"`, 412},
		{"PUT", "3", `If-Match: *`, 200},
		{"PUT", "3", `If-Match: "1", "2"`, 412},
		{"PUT", "3", `If-Match: W/"2"`, 412},
		{"PUT", "3", `If-None-Match: "3"`, 412},
		{"PUT", "3", `If-Unmodified-Since: Thu, 01 Jan 1970 00:00:00 GMT`, 412},
		{"DELETE", "", `If-Match: "1"`, 412},
		{"DELETE", "", `If-Match: "3"`, 204},
	} {
		w := ask(s, x.method, "/v1/tables/t/a", x.body, x.header)
		if w.Code != x.status {
			t.Errorf("%s with %s: %d %s", x.method, x.header, w.Code, w.Body)
		}
		if w.Code == http.StatusOK && w.Header().Get("ETag") == "" {
			t.Errorf("%s with %s has no ETag", x.method, x.header)
		}
	}
}
