package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// editors keep setting one entry of each of some documents to a counter, and remember what was acknowledged.
type editors struct {
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	acked  []string // by document; read it after stop
}

func counter(n int) string { return fmt.Sprintf("%06d", n) } // of constant length, so that a full company accepts it

func startEditors(ctx context.Context, t *testing.T, heap *client.Heap, names []string) *editors {
	e := &editors{acked: make([]string, len(names))}
	for i, name := range names {
		fixture.SetEntry(ctx, t, heap, name, "x", counter(0))
		e.acked[i] = counter(0)
	}
	running, cancel := context.WithCancel(ctx)
	e.cancel = cancel
	t.Cleanup(e.stop)
	e.tasks.Go(func() {
		for n := 1; wait.Sleep(running, 10*time.Millisecond); n++ {
			i := n % len(names)
			edit := client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: fixture.EntryWithSig("x", counter(n))}}}
			d, _, err := heap.Document(ctx, names[i])
			if err == nil && fixture.Texts(d) != e.acked[i] {
				err = fmt.Errorf("read %s after %s was acknowledged", fixture.Texts(d), e.acked[i])
			}
			if err == nil {
				_, err = heap.EditDocument(ctx, names[i], &edit, client.AnyVersion)
			}
			if err == nil {
				e.acked[i] = counter(n)
			} else if message.CodeOf(err) != message.OutOfMemory {
				t.Errorf("%s: %v", names[i], err)
				return
			}
		}
	})
	return e
}

func (e *editors) stop() {
	e.cancel()
	e.tasks.Wait()
}

// check stops the editors, and waits until the watcher has every acknowledged edit.
func (e *editors) check(ctx context.Context, w *fixture.Watcher, names []string) {
	e.stop()
	for i, name := range names {
		w.Until(ctx, "the last edit of "+name, func() bool { return w.Docs[name] != nil && fixture.Texts(w.Docs[name]) == e.acked[i] })
	}
}

func documentNames(ns string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(ns, "/", i))
	}
	return names
}

// A table and a namespace fill their companies. New nodes bring new companies, keys move there by themselves, and writes succeed
// again. Editors and a watcher run throughout.
func TestFullClusterGrows(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.NewAPI(t, 2, func(s *message.Settings) { s.Memory, s.Replicas = 1<<20, 1 })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		heap := c.Dial(0).Heap
		testcluster.Must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "rows", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}))
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "docs", message.Pager{}))
		names := documentNames("docs", 8)
		e := startEditors(ctx, t, heap, names)
		w := fixture.NewWatcher(ctx, t, heap, names...)

		text := strings.Repeat("x", 4000)
		put := func(i int) (version uint64, err error) {
			if i%2 == 0 {
				row, err := heap.TablePut(ctx, "rows", fmt.Sprint("k", i), message.JSON(text), client.NoVersion)
				return row.Version, err
			}
			done, err := heap.EditDocument(ctx, fmt.Sprint("docs/k", i), fixture.Insertion("", text), client.NoVersion)
			return done.Rev, err
		}
		versions, next := map[int]uint64{}, 0
		for refused := 0; refused < 12; next++ {
			version, err := put(next)
			switch {
			case err == nil:
				versions[next], refused = version, 0
			case message.CodeOf(err) == message.OutOfMemory && strings.Contains(err.Error(), "add nodes"):
				refused++
			default:
				t.Fatal(err)
			}
		}

		c.Join(1)
		c.Join(2)
		c.WaitDirectory("two new companies", func(d *message.Directory) bool { return len(d.Companies) == 5 })
		for relieved := false; !relieved; {
			if !wait.Sleep(ctx, 100*time.Millisecond) {
				t.Fatalf("the first companies stay full: %s", c.Do(t, "GET /v1/companies", "GET /v1/tables"))
			}
			all := testcluster.Must[[]client.Company](t)(heap.Companies(ctx))
			relieved = max(all[1].Stored, all[2].Stored) < 3<<20/4
		}
		for end := next + 60; next < end; next++ {
			versions[next] = testcluster.Must[uint64](t)(put(next))
		}
		for i, want := range versions {
			var got uint64
			var err error
			if i%2 == 0 {
				var row client.TableRow
				row, err = heap.TableGet(ctx, "rows", fmt.Sprint("k", i))
				got = row.Version
			} else {
				_, got, err = heap.Document(ctx, fmt.Sprint("docs/k", i))
			}
			if err != nil || got != want {
				t.Fatalf("key %d has version %d, want %d: %v", i, got, want, err)
			}
		}
		for _, route := range []string{"GET /v1/tables", "GET /v1/namespaces"} {
			c.Wait(route+" to show the new companies", func() bool {
				got := c.Do(t, route)
				return strings.Contains(got, `{"company":3,"slots":`) || strings.Contains(got, `{"company":4,"slots":`)
			})
		}
		e.check(ctx, w, names)
		w.Until(ctx, "no removal", func() bool { return w.Events[client.DocumentGone] == 0 })
	})
}
