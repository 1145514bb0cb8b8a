package integration_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func export(t *testing.T, ctx context.Context, h *client.Heap, name, format string) string {
	t.Helper()
	var b strings.Builder
	e, err := h.ExportTable(ctx, name, &b, client.ExportOptions{Format: format})
	if err != nil || e.Bytes != uint64(b.Len()) {
		t.Fatalf("export of %s: %+v, %v", name, e, err)
	}
	return b.String()
}

// numbered returns a CSV file of n rows in key order.
func numbered(n int, value string) string {
	var b strings.Builder
	b.WriteString("key,value\n")
	for i := range n {
		fmt.Fprintf(&b, "k%07d,%s\n", i, value)
	}
	return b.String()
}

func wantError(t *testing.T, err error, code message.Code, text string) {
	t.Helper()
	if message.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v (%s), want %s with %q", err, message.CodeOf(err), code, text)
	}
}

func TestImportAndExport(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		ctx, h := t.Context(), a.Heap()
		load := func(name, file string, o client.ImportOptions) (client.Imported, error) {
			return h.ImportTable(ctx, name, iotest.HalfReader(strings.NewReader(file)), o) // which cannot seek, like a pipe
		}
		create := client.ImportOptions{Create: true}

		step(t, "round trip over HTTP", func(t *testing.T) {
			const definition = ` {"keys":"job:text,step:int","type":{"key":"text?","tags":["any"]}}`
			a.Do(t, "PUT /v1/tables/jobs"+definition, `PUT /v1/tables/jobs/build,10 {"key":"=1+1\r\n","tags":[18446744073709551615]}`,
				`PUT /v1/tables/jobs/build,9?ttl=1h&timeout=30s {"key":"","tags":[]}`, `PUT /v1/tables/jobs/a,-1 {"tags":[null]}`)
			want := export(t, ctx, h, "jobs", "jsonl")
			if !strings.HasPrefix(want, `{"key":"a,-1","value":{"tags":[null]}}`+"\n"+`{"key":"build,9","value":{"key":"","tags":[]},"expires":"2`) {
				t.Fatal(want)
			}
			for _, format := range []string{"csv", "jsonl"} {
				file := a.Do(t, "GET /v1/export/jobs?format="+format)
				if got := a.Do(t, "PUT /v1/tables/"+format+definition, "POST /v1/import/"+format+" "+file); !strings.Contains(got, `"keys":3`) {
					t.Errorf("%s: %s", format, got)
				}
				if got := export(t, ctx, h, format, "jsonl"); got != want {
					t.Errorf("%s: the copy is\n%swant\n%s", format, got, want)
				}
			}
			if w := a.Send(1, "POST /v1/import/amounts?create=true id;n\na;1,234\n"); w.Code != 400 || !strings.Contains(w.Body.String(), "set the parameter decimal to point") {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		})

		step(t, "options and report over HTTP", func(t *testing.T) {
			const file = " -- stock\nBath:'2020':NA\nBath:2021:5.0\n"
			const path = "POST /v1/import/stock?create=true&delimiter=:&quote=single&header=none&comment=--&null=NA&expires=none"
			if w := a.Send(1, path+file); w.Code != 400 || !strings.Contains(w.Body.String(), "set the parameter key to column1,column2 for") {
				t.Errorf("%d %s", w.Code, w.Body)
			}
			const want = `"skipped":1,"converted":2,"reading":{"format":"csv","delimiter":":","quote":"single","header":"none","decimal":"point","key":["@row"]}`
			if got := a.Do(t, path+"&key=@row"+file); !strings.Contains(got, want) {
				t.Error(got)
			}
			if got := export(t, ctx, h, "stock", ""); got != "row,column1,column2,column3\n1,Bath,2020,\n2,Bath,2021,5\n" {
				t.Error(got)
			}
		})

		step(t, "hundreds of columns", func(t *testing.T) {
			header := "key"
			for i := range 400 {
				header += fmt.Sprintf(",measurement_%03d", i)
			}
			file := header + "\na" + strings.Repeat(",1", 400) + "\n"
			if _, err := load("wide", file, create); err != nil || export(t, ctx, h, "wide", "") != file {
				t.Errorf("the export differs from the imported file: %v", err)
			}
		})

		step(t, "many batches", func(t *testing.T) {
			file := numbered(10_000, strings.Repeat("x", 100)) // more than fits into memory before the spool needs a file
			if x, err := load("many", file, create); err != nil || x.Keys != 10_000 || x.Created == nil {
				t.Fatalf("%+v, %v", x, err)
			}
			if export(t, ctx, h, "many", "") != file {
				t.Error("the export differs from the imported file")
			}
		})

		step(t, "largest value", func(t *testing.T) {
			file := "key,value\na,1\nb," + strings.Repeat("x", message.MaxValue-5) + "\nc,2\n"
			if _, err := load("large", file, create); err != nil || export(t, ctx, h, "large", "") != file {
				t.Errorf("the export differs from the imported file: %v", err)
			}
		})

		step(t, "an invalid file changes nothing", func(t *testing.T) {
			_, err := load("none", numbered(5000, "1")+"k0000007,2\nk0000003,2\n", create)
			wantError(t, err, message.InvalidArgument, `nothing was imported: line 5002, column 1: the key "k0000007" also appears on line 9`)
			_, err = h.ImportTable(ctx, "none", io.MultiReader(strings.NewReader(numbered(3, "1")), iotest.ErrReader(io.ErrUnexpectedEOF)), create)
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Error(err)
			}
			_, err = load("none", numbered(1, "1"), client.ImportOptions{})
			wantError(t, err, message.Missing, "does not exist")
		})

		step(t, "questions and expired rows", func(t *testing.T) {
			var asked []string
			o := client.ImportOptions{Create: true, Expires: "expires", Ask: func(q *client.ImportQuestion) (string, error) {
				asked = append(asked, q.Option)
				return map[string]string{"encoding": "latin1", "decimal": "comma"}[q.Option], nil
			}}
			x, err := load("asked", "key;value;expires\nZo\xeb;1,234;\nold;1;1999-01-01T00:00:00Z\n", o)
			if err != nil || x.Keys != 1 || x.Expired != 1 || fmt.Sprint(asked) != "[encoding decimal]" {
				t.Fatalf("%+v, %v after %v", x, err, asked)
			}
			if got := export(t, ctx, h, "asked", ""); got != "key,value\nZoë,1.234\n" {
				t.Error(got)
			}
		})

		step(t, "canceled", func(t *testing.T) {
			canceled, cancel := context.WithCancel(ctx)
			defer cancel()
			file := numbered(10, "1")
			_, err := h.ImportTable(canceled, "stopped", strings.NewReader(file), client.ImportOptions{Create: true, Progress: func(text string) {
				if strings.HasSuffix(text, "written") {
					cancel()
				}
			}})
			wantError(t, err, message.Canceled, "the import stopped after at least 0 of 10 rows")
			if x, err := load("stopped", file, create); err != nil || x.Keys != 10 || x.Created != nil {
				t.Errorf("%+v, %v", x, err)
			}
		})

		step(t, "content-addressed", func(t *testing.T) {
			a.Do(t, `PUT /v1/tables/blobs {"keys":"content","type":"bytes"}`)
			if x, err := load("blobs", "value\naGk=\naGk=\n", client.ImportOptions{}); err != nil || x.Keys != 1 {
				t.Fatalf("%+v, %v", x, err)
			}
			file := export(t, ctx, h, "blobs", "")
			if file != "key,value\n8f434346648f6b96df89dda901c5176b10a6d83961dd3c1ac88b59b2dc327aa4,aGk=\n" {
				t.Error(file)
			}
			_, err := load("blobs", strings.Replace(file, "aGk=", "aG8=", 1), client.ImportOptions{})
			wantError(t, err, message.InvalidArgument, "does not match its key")
			testcluster.Must[client.TableRow](t)(h.TableLoad(ctx, "blobs", "", bytes.NewReader(make([]byte, message.MaxValue+1)), client.AnyVersion))
			e, err := h.ExportTable(ctx, "blobs", io.Discard, client.ExportOptions{})
			if wantError(t, err, message.Unsupported, "snap save"); e.Bytes != 0 {
				t.Errorf("%d bytes were written", e.Bytes)
			}
		})

		step(t, "documents", func(t *testing.T) {
			a.Do(t, `PUT /v1/namespaces/live {"pager":"live"}`, "PUT /v1/namespaces/copy {}", "PUT /v1/documents/live/b [{\"text\":\n\"milk\"}]", `PUT /v1/documents/live/a []`)
			file := export(t, ctx, h, "live", "")
			if x, err := load("copy", file, client.ImportOptions{}); err != nil || x.Keys != 2 || !strings.Contains(file, "milk") {
				t.Fatalf("%+v, %v from %s", x, err, file)
			}
			if got := export(t, ctx, h, "copy", ""); got != file {
				t.Errorf("the copy is\n%swant\n%s", got, file)
			}
			_, err := load("copy", `{"_id":"c","entries":[]}`+"\n"+`{"entries":[]}`, client.ImportOptions{})
			wantError(t, err, message.InvalidArgument, `line 2: the member "_id" is missing`)
			a.Do(t, `PUT /v1/namespaces/copy {"pager":"readonly"}`)
			_, err = load("copy", file, client.ImportOptions{})
			wantError(t, err, message.Forbidden, "read-only")
		})

		step(t, "snapshot", func(t *testing.T) {
			a.Do(t, `PUT /v1/tables/old {"keys":"text","type":"int"}`, "PUT /v1/tables/old/a?ttl=1h&timeout=30s 1")
			want := export(t, ctx, h, "old", "")
			if got := a.Do(t, "POST /v1/snapshots {}", "DELETE /v1/tables/old", "GET /v1/export/old?snapshot=last"); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})

		step(t, "one instant", func(t *testing.T) {
			const accounts = 20
			testcluster.Must[client.Imported](t)(load("bank", numbered(accounts, "100"), create))
			bank := client.TableOf[string, int](h, "bank")
			var stop atomic.Bool
			var commits atomic.Int64
			var wg sync.WaitGroup
			defer wg.Wait()
			defer stop.Store(true)
			for writer := range 3 {
				wg.Go(func() {
					for i := 0; !stop.Load(); i++ {
						err := h.Atomically(ctx, func(tx *client.Tx) error {
							for j, delta := range []int{-1, 1} {
								key := fmt.Sprintf("k%07d", (i+7*writer+3*j)%accounts)
								balance, err := bank.Get(tx, key)
								if err == nil {
									err = bank.Put(tx, key, balance+delta*(i%5))
								}
								if err != nil {
									return err
								}
							}
							return nil
						})
						if err != nil {
							t.Error(err)
							return
						}
						commits.Add(1)
					}
				})
			}
			for n := 0; (n < 15 || commits.Load() < 30) && !t.Failed(); n++ {
				sum, lines := 0, strings.Fields(export(t, ctx, h, "bank", ""))[1:]
				for _, line := range lines {
					balance, _ := strconv.Atoi(line[len("k0000000,"):])
					sum += balance
				}
				if sum != 100*accounts || len(lines) != accounts {
					t.Fatalf("export %d has %d accounts with the sum %d", n, len(lines), sum)
				}
			}
		})

		// Last, because it stops a node.
		step(t, "a node dies while an export reads", func(t *testing.T) {
			var once sync.Once
			var b strings.Builder
			want := export(t, ctx, h, "many", "")
			victim := message.NodeID(1)
			if err := h.Lead(ctx, 1, victim); err != nil {
				t.Fatal(err)
			}
			_, err := h.ExportTable(ctx, "many", &b, client.ExportOptions{Timeout: time.Minute, Progress: func(string) { once.Do(a.Host(victim).Kill) }})
			if err != nil || b.String() != want {
				t.Errorf("%d of %d bytes, %v", b.Len(), len(want), err)
			}
		})
	})
}

// The cluster has one company, which needs no locks.
func TestImportIntoFullHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Companies(1), func(s *message.Settings) { s.Memory = 16 << 20 })
		ctx, h := t.Context(), c.Heap()
		load := func(file string) (client.Imported, error) {
			return h.ImportTable(ctx, "t", strings.NewReader(file), client.ImportOptions{Create: true})
		}

		capacity := testcluster.Must[*message.Directory](t)(h.Directory(ctx)).Company(1).Capacity
		filler := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, capacity-1<<20))
		file := numbered(200, strings.Repeat("x", 10_000))
		testcluster.Must[client.Imported](t)(load(numbered(3, "x")))
		x, err := load(file)
		wantError(t, err, message.OutOfMemory, fmt.Sprintf("the import stopped after %d of 200 rows: company 1 is full", x.Keys))
		wantError(t, err, message.OutOfMemory, "remain (3 replaced)")
		if got := strings.Count(export(t, ctx, h, "t", ""), "\n") - 1; got != int(x.Keys) || got == 0 {
			t.Errorf("the table has %d keys, and the import reported %d", got, x.Keys)
		}
		if err := h.Free(ctx, filler.Address); err != nil {
			t.Fatal(err)
		}
		if again, err := load(file); err != nil || again.Replaced != int64(x.Keys) || export(t, ctx, h, "t", "") != file {
			t.Errorf("the second import did not complete the table: %v", err)
		}
	})
}
