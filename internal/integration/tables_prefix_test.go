package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// prefixFixture is a node with several companies.
type prefixFixture struct {
	*testing.T
	ctx context.Context
	api *testcluster.API
	h   *client.Heap
}

func runPrefixTests(t *testing.T, tests map[string]func(prefixFixture), options ...testcluster.Option) {
	for name, test := range tests {
		testcluster.Subtest(t, name, func(t *testing.T) {
			api := testcluster.NewAPI(t, 1, options...)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			test(prefixFixture{t, ctx, api, api.Heap()})
		})
	}
}

func TestPrefixes(t *testing.T) {
	t.Parallel()
	runPrefixTests(t, map[string]func(prefixFixture){
		"HTTP": prefixFixture.overHTTP, "typed": prefixFixture.typed, "transaction": prefixFixture.transaction, "files": prefixFixture.files,
		"long keys": prefixFixture.longKeys, "busy": prefixFixture.busy, "dropped table": prefixFixture.dropped, "namespace": prefixFixture.namespace,
	}, testcluster.Companies(3))
}

func TestPrefixesAtScale(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	t.Parallel()
	runPrefixTests(t, map[string]func(prefixFixture){"many keys": prefixFixture.manyKeys, "large values": prefixFixture.largeValues},
		testcluster.Companies(2))
}

// A listing in a single company takes no range lock.
func TestPrefixesInOneCompany(t *testing.T) {
	t.Parallel()
	runPrefixTests(t, map[string]func(prefixFixture){"large values": prefixFixture.largeValues, "busy": prefixFixture.busy},
		testcluster.Companies(1))
}

func (f prefixFixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f prefixFixture) table(name, keys, values string) {
	f.Helper()
	_, err := f.h.MakeTable(f.ctx, message.Table{Name: name, Key: keys, Types: []json.RawMessage{json.RawMessage(`"` + values + `"`)}})
	f.check(err)
}

// numbers creates a table in which the keys PREFIX00000, PREFIX00001, … have their own numbers as values.
func (f prefixFixture) numbers(name string, counts map[string]int) *client.Table[string, int] {
	f.Helper()
	f.table(name, "text", "int")
	table := client.TableOf[string, int](f.h, name)
	for prefix, n := range counts {
		for start := 0; start < n; start += 500 {
			f.check(f.h.Atomically(f.ctx, func(tx *client.Tx) (err error) {
				for i := start; i < min(n, start+500) && err == nil; i++ {
					err = table.Put(tx, fmt.Sprintf("%s%05d", prefix, i), i)
				}
				return err
			}))
		}
	}
	return table
}

// is returns a function that checks the result of a count or a removal.
func (f prefixFixture) is(want uint64) func(uint64, error) {
	return func(got uint64, err error) {
		f.Helper()
		if err != nil || got != want {
			f.Fatalf("got %d keys, want %d: %v", got, want, err)
		}
	}
}

// refused returns a function that checks that a count or a removal failed with InvalidArgument.
func (f prefixFixture) refused(why string) func(uint64, error) {
	return func(n uint64, err error) {
		f.Helper()
		if n != 0 || message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), why) {
			f.Fatalf("got %d, %v; want a refusal with %q", n, err, why)
		}
	}
}

// pairs lists KEY=VALUE for all rows of a query.
func (f prefixFixture) pairs(ctx context.Context, name string, q client.TableQuery) string {
	f.Helper()
	var all []string
	q.Values = true
	for row, err := range f.h.TableRows(ctx, name, q) {
		f.check(err)
		all = append(all, row.Key+"="+string(row.Value))
	}
	return strings.Join(all, " ")
}

func (f prefixFixture) overHTTP() {
	f.api.Do(f, `PUT /v1/tables/web {"keys":"text","type":"any"}`, `PUT /v1/tables/ints {"keys":"int","type":"any"}`, `PUT /v1/tables/pairs {"keys":"a:text,b:int","type":"any"}`,
		"PUT /v1/tables/web/a 1", "PUT /v1/tables/web/u%2F1 null", `PUT /v1/tables/web/u%2F2?ttl=1h {"x":2}`, "PUT /v1/tables/web/u%2F3 3", "PUT /v1/tables/web/remove 4")
	var page struct {
		Keys []client.TableRow
		Next string
	}
	f.check(json.Unmarshal([]byte(f.api.Do(f, "GET /v1/tables/web?prefix=u/&values=true&limit=2")), &page))
	if k := page.Keys; len(k) != 2 || page.Next != "u/3" || string(k[0].Value) != "null" || k[0].LeftMS != 0 || string(k[1].Value) != `{"x":2}` || k[1].LeftMS == 0 || k[1].LeftMS > 3600_000 {
		f.Errorf("%+v", page)
	}
	for _, x := range []struct {
		request string
		status  int
		want    string
	}{
		{"GET /v1/tables/web?prefix=u/&from=u/3", 200, `{"keys":[{"key":"u/3","version"`},
		{"GET /v1/tables/web?prefix=u/&from=a&limit=1", 200, `"next":"u/2"`},
		{"GET /v1/tables/web?prefix=a&from=b", 200, `{"keys":[],"next":""}`},
		{"GET /v1/tables/web?prefix=u/&count=true", 200, `"count":3`},
		{"GET /v1/tables/web?prefix=x&count=true", 200, `"count":0`},
		{"GET /v1/tables/web?count=true&values=true", 400, "cannot be combined"},
		{"GET /v1/tables/web?values=yes", 400, "expected true or false"},
		{"GET /v1/tables/web?prefix=" + strings.Repeat("x", message.MaxKey), 400, "the limit is"},
		{"GET /v1/tables/ints?prefix=1", 400, "have no prefixes"},
		{"DELETE /v1/tables/web?prefix=u/", 400, "POST /v1/tables/{name}/remove"},
		{"DELETE /v1/tables/web?prefix=", 400, "takes no prefix"},
		{"POST /v1/tables/web/remove {}", 400, "prefix"},
		{`POST /v1/tables/web/remove {"prefix":""}`, 400, "the prefix is empty"},
		{`POST /v1/tables/pairs/remove {"prefix":"[]"}`, 400, "the prefix is empty"},
		{`POST /v1/tables/pairs/remove {"prefix":"[\"\"]"}`, 400, "the prefix is empty"},
		{`POST /v1/tables/nothing/remove {"prefix":"a"}`, 404, "does not exist"},
		{"GET /v1/tables/web?count=true", 200, `"count":5`},
		{`POST /v1/tables/web/remove {"prefix":"u/"}`, 200, `{"removed":3}`},
		{`POST /v1/tables/web/remove {"prefix":"u/"}`, 200, `{"removed":0}`},
		{"GET /v1/tables/web/remove", 200, "4"},
		{"PUT /v1/tables/nothing/a 1", 404, "create it with PUT /v1/tables/nothing"},
		{"POST /v1/tables/nothing 1", 404, `\"keys\":\"content\"`},
	} {
		if w := f.api.Send(0, x.request); w.Code != x.status || !strings.Contains(w.Body.String(), x.want) {
			f.Errorf("%.80s: %d %s, want %d with %s", x.request, w.Code, w.Body, x.status, x.want)
		}
	}
}

func (f prefixFixture) typed() {
	type step struct {
		Job  string
		Step int
	}
	f.table("steps", "job:text,step:int", "text")
	steps := client.TableOf[step, string](f.h, "steps")
	for _, k := range []step{{"build", -1}, {"build", 2}, {"builder", 1}, {"test", 1}} {
		f.check(steps.Put(f.ctx, k, fmt.Sprint(k)))
	}
	var got []string
	for e, err := range steps.Scan(f.ctx, "build") {
		if f.check(err); e.Value != fmt.Sprint(e.Key) || e.Version == 0 {
			f.Errorf("%+v", e)
		}
		got = append(got, e.Value)
	}
	if want := []string{"{build -1}", "{build 2}", "{builder 1}"}; !slices.Equal(got, want) {
		f.Errorf("got %v, want %v", got, want)
	}
	for range steps.Scan(f.ctx) {
		break // the iterator must stop without a panic
	}
	f.is(4)(steps.Count(f.ctx))
	f.is(1)(steps.Count(f.ctx, "build", 2))
	f.refused("is text, not int")(steps.Count(f.ctx, 1))
	f.refused("has the type float64")(steps.Count(f.ctx, 1.5))
	f.refused("does not match the key type")(client.TableOf[string, string](f.h, "steps").Count(f.ctx))
	for _, prefix := range [][]any{{}, {""}, {nil}} {
		f.refused("the prefix is empty")(steps.RemovePrefix(f.ctx, prefix...))
	}
	f.is(2)(steps.RemovePrefix(f.ctx, "build", nil))
	f.is(2)(steps.Count(f.ctx))
}

func (f prefixFixture) transaction() {
	table := f.numbers("tx", map[string]int{"a": 3, "b": 60})
	attempts := 0
	f.check(f.h.Atomically(f.ctx, func(tx *client.Tx) error {
		attempts++
		f.check(errors.Join(table.Put(tx, "a00001", 7), table.Put(tx, "az", 8), table.Remove(tx, "a00000")))
		if got, want := f.pairs(tx, "tx", client.TableQuery{Prefix: "a", Limit: 1}), "a00001=7 a00002=2 az=8"; got != want {
			f.Errorf("the transaction sees %s, want %s", got, want)
		}
		f.is(3)(table.RemovePrefix(tx, "a"))
		f.is(0)(table.Count(tx, "a"))
		f.is(3)(table.Count(f.ctx, "a"))
		f.is(uint64(59 + attempts))(table.RemovePrefix(tx, "b"))
		if attempts == 1 { // a phantom, which the commit must notice
			f.check(table.Put(f.ctx, "b-new", 1))
		}
		return nil
	}))
	if attempts != 2 {
		f.Errorf("the transaction ran %d times, want 2", attempts)
	}
	f.is(0)(table.Count(f.ctx))
}

// Values that are stored in chunks are listed without their bytes, and their chunks go with them. Snapshots keep everything.
func (f prefixFixture) files() {
	f.table("files", "content", "bytes")
	load := func(b []byte) client.TableRow {
		return testcluster.Must[client.TableRow](f)(f.h.TableLoad(f.ctx, "files", "", bytes.NewReader(b), client.AnyVersion))
	}
	used := func() (n uint64) {
		companies, err := f.h.Companies(f.ctx)
		f.check(err)
		for _, c := range companies {
			n += c.Used
		}
		return n
	}
	small, large := load([]byte("small")), load(make([]byte, 2*message.MaxValue+1))
	id := testcluster.Must[client.CreatedSnapshot](f)(f.h.Snap(f.ctx, "")).ID
	then := client.WithPast(f.ctx, testcluster.Must[*client.Past](f)(f.h.Past(f.ctx, id)))
	_ = f.h.Atomically(f.ctx, func(tx *client.Tx) error {
		f.refused("inside a transaction")(f.h.TableRemovePrefix(tx, "files", large.Key[:3]))
		return nil
	})
	before := used()
	f.is(1)(f.h.TableRemovePrefix(f.ctx, "files", large.Key[:3]))
	f.api.Wait("the chunks to be freed", func() bool { return used() < before-3*message.MaxValue/2 })
	f.is(1)(f.h.TableCount(f.ctx, "files", ""))

	f.is(2)(f.h.TableCount(then, "files", ""))
	f.refused("read-only")(f.h.TableRemovePrefix(then, "files", "a"))
	if got, want := f.pairs(then, "files", client.TableQuery{Prefix: small.Key[:3]}), small.Key+`="c21hbGw="`; got != want {
		f.Errorf("the snapshot has %s, want %s", got, want)
	}
	for _, values := range []bool{false, true} {
		rows, _, err := f.h.TableScan(then, "files", client.TableQuery{Prefix: large.Key, Values: values})
		if err != nil || len(rows) != 1 || rows[0].Value != nil || rows[0].Size != large.Size || rows[0].Type != 1 {
			f.Errorf("%+v, %v", rows, err)
		}
	}
}

// Keys of the greatest length have no successor that is one byte longer, and fill a batch of removals to the size of a message.
func (f prefixFixture) longKeys() {
	const n = 1600
	prefix := strings.Repeat("k", message.MaxKey-message.TableID-1-2-5)
	table := f.numbers("long", map[string]int{prefix: n})
	if got := strings.Count(f.pairs(f.ctx, "long", client.TableQuery{Prefix: prefix}), "="); got != n {
		f.Errorf("listed %d keys, want %d", got, n)
	}
	f.is(n)(table.RemovePrefix(f.ctx, prefix))
}

// Transfers keep the sum of the values and the number of keys constant. A removal finishes although its keys keep changing.
func (f prefixFixture) busy() {
	const writers, keys = 3, 40
	table := f.numbers("busy", map[string]int{"a": keys})
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wrote := make(chan struct{})
	for w := range writers {
		name := func(i int) string { return fmt.Sprintf("a%05d%s", w, strings.Repeat("+", i%2)) }
		wg.Go(func() {
			for i := 0; !stop.Load(); i++ {
				time.Sleep(pace)
				err := f.h.Atomically(f.ctx, func(tx *client.Tx) error {
					a, errA := table.Get(tx, name(i))
					b, errB := table.Get(tx, fmt.Sprintf("a%05d", 10+w))
					return errors.Join(errA, errB, table.Remove(tx, name(i)), table.Put(tx, name(i+1), a+1), table.Put(tx, fmt.Sprintf("a%05d", 10+w), b-1))
				})
				if err != nil && message.CodeOf(err) != message.Missing {
					f.Error(err)
					return
				}
				select {
				case wrote <- struct{}{}:
				default:
				}
			}
		})
	}
	for range 10 {
		select {
		case <-wrote:
		case <-f.ctx.Done():
			f.Fatal("the writers are stuck")
		}
		sum := 0
		for e, err := range table.Scan(f.ctx, "a") {
			f.check(err)
			sum += e.Value
		}
		if want := keys * (keys - 1) / 2; sum != want {
			f.Fatalf("the values add up to %d, want %d", sum, want)
		}
		f.is(keys)(table.Count(f.ctx, "a"))
	}
	remover := f.h.Idempotent(message.ClientID{2}) // with a key, it compares versions
	f.is(10)(remover.TableRemovePrefix(f.ctx, "busy", "a0001"))
	f.is(0)(table.Count(f.ctx, "a0001"))
}

// A client whose directory is stale must not take a table that was replaced for an empty one.
func (f prefixFixture) dropped() {
	f.numbers("again", map[string]int{"a": 2})
	stale := f.api.Dial(0)
	for _, try := range []func() (uint64, error){
		func() (uint64, error) { return stale.TableCount(f.ctx, "again", "a") },
		func() (uint64, error) { return stale.TableRemovePrefix(f.ctx, "again", "a") },
		func() (uint64, error) {
			rows, _, err := stale.TableList(f.ctx, "again", "", 10)
			return uint64(len(rows)), err
		},
	} {
		f.check(f.h.DropTable(f.ctx, "again"))
		f.numbers("again", map[string]int{"a": 2})
		f.is(2)(try())
	}
	var last error
	for row, err := range f.h.TableRows(f.ctx, "again", client.TableQuery{Limit: 1}) {
		if last = err; row.Key == "a00000" {
			f.check(f.h.DropTable(f.ctx, "again"))
			f.numbers("again", map[string]int{"a": 2})
		}
	}
	if message.CodeOf(last) != message.Missing {
		f.Errorf("an iteration over a table that was replaced ended with %v", last)
	}
}

func (f prefixFixture) namespace() {
	f.api.Do(f, `PUT /v1/namespaces/notes {"pager":"live"}`, `PUT /v1/documents/notes/a1 [{"text":"hello"}]`, `PUT /v1/documents/notes/b1 []`)
	for _, pager := range []string{"live", "readonly"} {
		f.api.Do(f, `PUT /v1/namespaces/notes {"pager":"`+pager+`"}`)
		if got := f.pairs(f.ctx, "notes", client.TableQuery{Prefix: "a"}); !strings.Contains(got, "hello") || strings.Contains(got, "b1=") {
			f.Errorf("%s: %s", pager, got)
		}
		f.is(0)(f.h.TableCount(f.ctx, "notes", "c"))
		f.refused("is a namespace")(f.h.TableRemovePrefix(f.ctx, "notes", "a"))
		f.is(2)(f.h.TableCount(f.ctx, "notes", ""))
	}
}

// There are more keys than fit on a page, into one count of a company, or into a transaction.
func (f prefixFixture) manyKeys() {
	const n = 36000
	table := f.numbers("many", map[string]int{"a": 1, "b": n, "c": 1})
	f.is(n)(table.Count(f.ctx, "b"))
	next := 0
	for e, err := range table.Scan(f.ctx, "b") {
		if f.check(err); e.Value != next {
			f.Fatalf("key %d is %+v", next, e)
		}
		next++
	}
	f.is(n)(uint64(next), nil)
	f.check(f.h.Atomically(f.ctx, func(tx *client.Tx) error {
		f.refused("too many keys")(table.RemovePrefix(tx, "b"))
		f.is(1000)(table.RemovePrefix(tx, "b00"))
		return nil
	}))
	f.is(n - 1000)(table.RemovePrefix(f.ctx, "b"))
	f.is(2)(table.Count(f.ctx))
}

// Pages end at their limit of bytes, also while the values change. A removal needs no free space.
func (f prefixFixture) largeValues() {
	f.table("large", "text", "bytes")
	table := client.TableOf[string, []byte](f.h, "large")
	sizes := []int{message.MaxValue, 0, message.MaxValue, 300_000, message.MaxValue, 1, message.MaxValue, 300_000}
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, sizes[i]) }
	for i := range sizes {
		f.check(table.Put(f.ctx, fmt.Sprint("k", i), value(i)))
	}
	scan := func(ctx context.Context) {
		i := 0
		for e, err := range table.Scan(ctx) {
			if f.check(err); !bytes.Equal(e.Value, value(i)) {
				f.Fatalf("key %d is %s with %d bytes", i, e.Key, len(e.Value))
			}
			i++
		}
		f.is(uint64(len(sizes)))(uint64(i), nil)
	}
	f.check(f.h.Atomically(f.ctx, func(tx *client.Tx) error { scan(tx); return nil }))
	func() {
		var stop atomic.Bool
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop.Store(true)
		wg.Go(func() {
			for !stop.Load() && table.Put(f.ctx, "k1", nil) == nil {
			}
		})
		scan(f.ctx)
	}()
	if w := f.api.Send(0, "GET /v1/tables/large?values=true"); w.Code != http.StatusOK || w.Body.Len() > 5<<20 || !strings.Contains(w.Body.String(), `"next":"k4"`) && !strings.Contains(w.Body.String(), `"next":"k5"`) {
		f.Errorf("status %d with %d bytes, ending in %s", w.Code, w.Body.Len(), w.Body.Bytes()[max(0, w.Body.Len()-50):])
	}
	blocks, err := fixture.AllocateAll(f.ctx, f.h)
	f.check(err)
	f.is(uint64(len(sizes)))(table.RemovePrefix(f.ctx, "k"))
	for _, a := range blocks {
		f.check(f.h.Free(f.ctx, a))
	}
}
