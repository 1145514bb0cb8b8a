package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A table spreads to a company that is founded after the watch has begun, while a writer adds and removes keys. Each key is written
// once, so the watcher must get exactly one event for each write, whether or not its feeds have a gap.
func TestWatchWhileNodesJoin(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		c := watchCluster{testcluster.NewAPI(t, 3), ctx}
		table, heap := c.table(t, "growing", "text"), c.Dial(0).Heap
		c.fill(t, table, "old", 200)
		k := c.watch(t, heap, "growing", client.WatchOptions{})
		k.reach(heap, "growing", "")

		round := 0
		write := func() {
			t.Helper()
			added, removed := "new"+strconv.Itoa(round), fmt.Sprintf("old%05d", round)
			if round >= 200 {
				removed = "new" + strconv.Itoa(round-200)
			}
			round++
			c.Do(t, "PUT /v1/tables/growing/"+added+` "`+added+`"`)
			if e := k.want("put " + added); string(e.Row.Value) != strconv.Quote(added) {
				t.Fatalf("%s has the value %s", added, e.Row.Value)
			}
			c.Do(t, "DELETE /v1/tables/growing/"+removed)
			k.want("remove " + removed)
		}
		companies := len(testcluster.Must[*message.Directory](t)(heap.Directory(ctx)).Companies)
		c.Join(1)
		d := c.WaitDirectory("a new company", func(d *message.Directory) bool { write(); return len(d.Companies) > companies })
		founded := d.Companies[companies].ID

		tables := testcluster.Must[[]message.Table](t)(heap.Tables(ctx))
		growing := tables[slices.IndexFunc(tables, func(x message.Table) bool { return x.Name == "growing" })]
		for _, from := range []message.CompanyID{1, 2, 3} {
			moved := make(chan error, 1)
			go func() { moved <- c.Heap().MoveSlots(ctx, "growing", growing.SlotsOf(from), founded) }()
			c.Wait("the slots have moved", func() bool { write(); return len(moved) > 0 })
			if err := <-moved; err != nil {
				t.Fatal(err)
			}
		}
		write() // all keys are in the new company now
		k.reach(heap, "growing", "")
		c.Wait("the watch can be resumed again", func() bool {
			if e, ok, err := k.watch.Next(ctx); err != nil || ok && e.Kind != client.WatchState {
				t.Fatalf("an event without a write: %+v, %v", e, err)
			}
			return k.watch.Position() != ""
		})
	})
}
