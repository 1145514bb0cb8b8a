package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// watchCluster is a cluster with helpers for tests of watches.
type watchCluster struct {
	*testcluster.API
	ctx context.Context
}

func (c watchCluster) table(t *testing.T, name, values string) *client.Table[string, string] {
	c.Do(t, "PUT /v1/tables/"+name+` {"keys":"text","type":"`+values+`"}`)
	return client.TableOf[string, string](c.Heap(), name)
}

// fill sets n keys with a prefix, in few transactions.
func (c watchCluster) fill(t *testing.T, table *client.Table[string, string], prefix string, n int) {
	t.Helper()
	for from := 0; from < n; from += 250 {
		err := c.Heap().Atomically(c.ctx, func(tx *client.Tx) (err error) {
			for i := from; i < min(from+250, n) && err == nil; i++ {
				err = table.Put(tx, fmt.Sprintf("%s%05d", prefix, i), "v")
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// keyCopy applies the events of a watch to a copy of the keys, and checks that versions never decrease.
type keyCopy struct {
	t        *testing.T
	ctx      context.Context
	watch    *client.TableWatch
	versions map[string]uint64
	highest  map[string]uint64
	counts   map[string]int
}

func (c watchCluster) watch(t *testing.T, heap *client.Heap, table string, o client.WatchOptions) *keyCopy {
	t.Helper()
	w := testcluster.Must[*client.TableWatch](t)(heap.OpenTableWatch(c.ctx, table, o))
	t.Cleanup(w.Close)
	return &keyCopy{t, c.ctx, w, map[string]uint64{}, map[string]uint64{}, map[string]int{}}
}

func (k *keyCopy) next() (client.TableEvent, error) {
	for {
		e, ok, err := k.watch.Next(k.ctx)
		if err != nil {
			return e, err
		}
		if !ok {
			select {
			case <-k.watch.News():
				continue
			case <-k.ctx.Done():
				return e, k.ctx.Err()
			}
		}
		switch k.counts[e.Kind]++; e.Kind {
		case client.WatchReset:
			clear(k.versions)
		case client.WatchPut:
			if e.Row.Version < k.highest[e.Row.Key] {
				k.t.Errorf("%s goes back from version %d to %d", e.Row.Key, k.highest[e.Row.Key], e.Row.Version)
			}
			k.versions[e.Row.Key], k.highest[e.Row.Key] = e.Row.Version, e.Row.Version
		case client.WatchRemove, client.WatchExpire:
			delete(k.versions, e.Row.Key)
		}
		return e, nil
	}
}

// want checks the next events, apart from those about reachability, and returns the last. Each is a kind, or a kind and a key.
func (k *keyCopy) want(events ...string) (e client.TableEvent) {
	k.t.Helper()
	for len(events) > 0 {
		if e = testcluster.Must[client.TableEvent](k.t)(k.next()); e.Kind == client.WatchState {
			continue
		}
		if got := strings.TrimSpace(e.Kind + " " + e.Row.Key); got != events[0] {
			k.t.Fatalf("got the event %q, want %q", got, events[0])
		}
		events = events[1:]
	}
	return e
}

// reach takes events until the copy equals the table, which must not change meanwhile.
func (k *keyCopy) reach(heap *client.Heap, table, prefix string) {
	k.t.Helper()
	want := map[string]uint64{}
	for row, err := range heap.TableRows(k.ctx, table, client.TableQuery{Prefix: prefix}) {
		if err != nil {
			k.t.Fatal(err)
		}
		want[row.Key] = row.Version
	}
	for k.counts[client.WatchReady] == 0 || !maps.Equal(k.versions, want) {
		if _, err := k.next(); err != nil {
			k.t.Fatalf("the watcher has %d keys, and the table %d: %v", len(k.versions), len(want), err)
		}
	}
}

// goroutinesIn counts the calls of a function in the caller's bubble.
func goroutinesIn(function string) (n int) {
	buffer := make([]byte, 16<<20)
	stacks := strings.Split(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")
	bubble := regexp.MustCompile(`synctest bubble \d+\D`).FindString(stacks[0]) // the caller comes first
	for _, stack := range stacks {
		if strings.Contains(stack, bubble) {
			n += strings.Count(stack, function)
		}
	}
	return n
}

func TestWatch(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for name, test := range map[string]func(watchCluster, *testing.T){
		"shared polls and reads": watchCluster.testSharing, "events": watchCluster.testEvents, "typed": watchCluster.testTyped,
		"refusals": watchCluster.testRefusals, "HTTP": watchCluster.testStream, "resume over HTTP": watchCluster.testResume,
		"moves": watchCluster.testMoves, "drop": watchCluster.testDrop, "restore and failures": watchCluster.testFailures,
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			test(watchCluster{testcluster.NewAPI(t, 3, testcluster.Companies(2)), testContext(t)}, t)
		})
	}
}

func (c watchCluster) testSharing(t *testing.T) {
	table, conn := c.table(t, "crowd", "text"), c.Dial(0)
	crowd := make([]*keyCopy, 200)
	for i := range crowd {
		crowd[i] = c.watch(t, conn.Heap, "crowd", client.WatchOptions{Key: "k"})
	}
	var all sync.WaitGroup
	for _, k := range crowd {
		all.Go(func() {
			for k.counts[client.WatchReady] == 0 {
				if _, err := k.next(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	c.Wait("one poller for each company", func() bool { return goroutinesIn("keywatch.(*poller).run(") == 2 })
	var reads atomic.Int64
	conn.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Op == message.GET && strings.HasSuffix(string(m.Data), "k\x00\x01") {
			reads.Add(1)
		}
	})
	readsAfterPut := func(size int) int64 {
		reads.Store(0)
		if err := table.Put(c.ctx, "k", strings.Repeat("x", size)); err != nil {
			t.Fatal(err)
		}
		for _, k := range crowd {
			if e := k.want("put k"); len(e.Row.Value) != size+2 {
				t.Fatalf("a value of %d bytes arrived with %d", size, len(e.Row.Value)-2)
			}
		}
		return reads.Load()
	}
	// On a loaded machine a poll can fail over, and then every watcher reads the key. So each case may take several attempts.
	c.Wait("the feed carries a small value", func() bool { return readsAfterPut(10) == 0 })
	c.Wait("one read serves everybody a large value", func() bool { n := readsAfterPut(100_000); return n > 0 && n < 10 })
	for _, k := range crowd {
		k.watch.Close()
	}
	c.Wait("the goroutines end with the last watch", func() bool { return goroutinesIn("internal/client/keywatch.") == 0 })
}

func (c watchCluster) testEvents(t *testing.T) {
	c.table(t, "events", "int")
	c.Do(t, "PUT /v1/tables/events/a1 1", "PUT /v1/tables/events/a2?ttl=1h 2", "PUT /v1/tables/events/b 3")
	k := c.watch(t, c.Dial(1).Heap, "events", client.WatchOptions{Prefix: "a"})
	if e := k.want("reset", "put a1", "put a2"); string(e.Row.Value) != "2" || e.Row.LeftMS < 3000_000 || e.Row.LeftMS > 3600_000 {
		t.Errorf("a key of the state: %+v", e.Row)
	}
	k.want("ready")
	c.Do(t, "PUT /v1/tables/events/b 4", "PUT /v1/tables/events/a3?ttl=10h 5")
	put := k.want("put a3")
	if row := put.Row; string(row.Value) != "5" || row.LeftMS < 35_000_000 || row.LeftMS > 36_000_000 || row.Version == 0 {
		t.Errorf("a put: %+v", row)
	}
	c.Do(t, "DELETE /v1/tables/events/a3")
	if e := k.want("remove a3"); e.Row.Version != put.Row.Version {
		t.Errorf("version %d was removed, but the event has %d", put.Row.Version, e.Row.Version)
	}
	for _, skew := range []time.Duration{2 * time.Hour, 0} {
		for _, n := range c.Nodes {
			n.SetFaults(faults.View{Clock: skew})
		}
		if skew != 0 {
			c.Send(0, "GET /v1/tables/events/a2")
			k.want("expire a2")
		}
	}
}

func (c watchCluster) testTyped(t *testing.T) {
	type step struct {
		Job  string
		Step int
	}
	type result struct {
		OK   bool   `json:"ok"`
		Note string `json:"note,omitempty"`
	}
	c.Do(t, `PUT /v1/tables/steps {"keys":"job:text,step:int","type":{"ok":"bool"}}`, `PUT /v1/tables/steps/build,1 {"ok":true}`, `PUT /v1/tables/steps/builder,1 {"ok":true}`)
	steps := client.TableOf[step, result](c.Dial(2).Heap, "steps")
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var got []string
	for e, err := range steps.Watch(ctx, "build", nil) {
		if errors.Is(err, context.Canceled) {
			continue // the iteration must end by itself
		}
		if err != nil {
			t.Fatal(err)
		}
		switch e.Kind {
		case client.WatchState:
			continue
		case client.WatchReady: // a value of a type that the watcher's client does not know yet
			c.Do(t, `PUT /v1/tables/steps {"keys":"job:text,step:int","type":{"ok":"bool","note":"text?"}}`, `PUT /v1/tables/steps/build,2 {"ok":false,"note":"n"}`)
		case client.WatchRemove:
			cancel()
		}
		if got = append(got, fmt.Sprint(e.Kind, e.Key, e.Value)); e.Key.Step == 2 {
			c.Do(t, "DELETE /v1/tables/steps/build,1")
		}
	}
	if want := "reset{ 0} {false }|put{build 1} {true }|ready{ 0} {false }|put{build 2} {false n}|remove{build 1} {false }"; strings.Join(got, "|") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, "|"), want)
	}
	for e, err := range steps.WatchKey(c.ctx, step{"builder", 1}) {
		if err != nil || e.Kind == client.WatchReady {
			t.Fatalf("no put precedes %+v: %v", e, err)
		}
		if e.Kind == client.WatchPut && e.Key.Job == "builder" {
			break
		}
	}
}

func (c watchCluster) testRefusals(t *testing.T) {
	c.table(t, "refusing", "int")
	heap := c.Heap()
	testcluster.Must[message.Table](t)(heap.MakeNamespace(c.ctx, "docs", message.Pager{}))
	for query, want := range map[string]string{
		"none?watch=true":                    "does not exist",
		"docs?watch=true":                    "doc watch",
		"refusing?watch=1":                   "expected true or false",
		"refusing?key=a":                     "requires watch=true",
		"refusing?watch=true&key=":           "is empty",
		"refusing?watch=true&key=a&prefix=a": "not both",
		"refusing?watch=true&limit=5":        "cannot be combined with limit",
		"refusing?watch=true&timeout=25h":    "invalid timeout",
		"refusing?timeout=23h":               "invalid timeout",
	} {
		if w := c.Send(0, "GET /v1/tables/"+query); w.Code < 400 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
	if w := c.Send(0, "HEAD /v1/tables/refusing?watch=true"); w.Header().Get("Content-Type") != "text/event-stream" {
		t.Errorf("HEAD: %d %v", w.Code, w.Header())
	}
	err := heap.Atomically(c.ctx, func(tx *client.Tx) error {
		_, err := heap.OpenTableWatch(tx, "refusing", client.WatchOptions{})
		return err
	})
	if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "in a transaction or a snapshot") {
		t.Errorf("in a transaction: %v", err)
	}
}

func (c watchCluster) testDrop(t *testing.T) {
	c.table(t, "doomed", "int")
	heap := c.Dial(1).Heap
	k, s := c.watch(t, heap, "doomed", client.WatchOptions{}), c.stream(t, 2, "doomed?watch=true", "")
	k.want("reset", "ready")
	s.want("reset", "ready")
	c.Do(t, "DELETE /v1/tables/doomed")
	if _, err := k.next(); message.CodeOf(err) != message.Missing || !strings.Contains(err.Error(), "was dropped") {
		t.Errorf("in Go: %v", err)
	}
	if s.want(`error {"error":{"code":"missing"`); s.lines.Scan() {
		t.Errorf("the stream goes on with %q", s.lines.Text())
	}
	c.table(t, "doomed", "int") // the watcher's client may still have the old table in its directory
	c.Do(t, "PUT /v1/tables/doomed/new 1")
	c.watch(t, heap, "doomed", client.WatchOptions{}).want("reset", "put new", "ready")
}

// While all slots move back and forth, writers change some keys. No key is removed, and the others get no event.
func (c watchCluster) testMoves(t *testing.T) {
	table, heap := c.table(t, "moving", "text"), c.Dial(1).Heap
	c.fill(t, table, "k", 100)
	k := c.watch(t, heap, "moving", client.WatchOptions{})
	k.reach(heap, "moving", "")
	ctx, stop := context.WithCancel(c.ctx)
	var writes int
	var tasks sync.WaitGroup
	tasks.Go(func() {
		for ; ctx.Err() == nil && writes < 300; writes++ {
			if err := table.Put(c.ctx, fmt.Sprintf("k%05d", writes%10), "w"); err != nil {
				t.Error(err)
			}
		}
	})
	tasks.Go(func() {
		defer stop()
		for _, from := range []message.CompanyID{1, 2} {
			d := testcluster.Must[[]message.Table](t)(c.Heap().Tables(c.ctx))
			moving := d[slices.IndexFunc(d, func(x message.Table) bool { return x.Name == "moving" })]
			if err := c.Heap().MoveSlots(c.ctx, "moving", moving.SlotsOf(from), 3-from); err != nil {
				t.Error(err)
			}
		}
	})
	for k.ctx = ctx; ctx.Err() == nil; {
		_, _ = k.next()
	}
	tasks.Wait()
	k.ctx = c.ctx
	k.reach(heap, "moving", "")
	if k.counts[client.WatchRemove] != 0 || k.counts[client.WatchPut] > 100+writes {
		t.Errorf("events after 100 keys and %d writes: %v", writes, k.counts)
	}
	c.Wait("the watch can be resumed again", func() bool { return k.watch.Position() != "" })
}

// A small watch hides a gap in the feed, and a large one starts again. Both read their state while it changes.
func (c watchCluster) testFailures(t *testing.T) {
	table, heap := c.table(t, "tough", "text"), c.Dial(0).Heap
	c.fill(t, table, "big", 2000)
	c.fill(t, table, "small", 20)
	snapshot := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(c.ctx, ""))
	small, large := c.watch(t, heap, "tough", client.WatchOptions{Prefix: "small"}), c.watch(t, heap, "tough", client.WatchOptions{})
	round := 0
	check := func() {
		t.Helper()
		round++
		for _, key := range []string{"small", "big"} {
			c.Do(t, fmt.Sprintf("DELETE /v1/tables/tough/%s%05d", key, round), fmt.Sprintf(`PUT /v1/tables/tough/%s-%d "x"`, key, round))
		}
		small.reach(heap, "tough", "small")
		large.reach(heap, "tough", "")
	}
	large.want("reset", "put big00000")
	check()
	testcluster.Must[client.Restored](t)(heap.Restore(c.ctx, snapshot.ID))
	check()
	if large.counts[client.WatchReset] < 2 {
		t.Error("the large watch was not told that its state starts again")
	}
	for _, company := range []message.CompanyID{1, 2} {
		if err := heap.Lead(c.ctx, company, 2); err != nil {
			t.Fatal(err)
		}
	}
	check()
	for _, id := range []message.NodeID{2, 1} {
		c.Stop(id)
		check()
		c.Ready(c.Start(id))
	}
	if small.counts[client.WatchReset] != 1 || small.counts[client.WatchReady] != 1 {
		t.Errorf("the small watch has noticed a gap: %v", small.counts)
	}
}
