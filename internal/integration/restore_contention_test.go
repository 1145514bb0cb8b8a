package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Applications change the directory more often than a restore can get from its plan to its commit.
func TestRestoreWhileTheDirectoryKeepsChanging(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 3, Network: memnet.NewWide(0, []time.Duration{5 * time.Millisecond}),
			Options: []testcluster.Option{testcluster.Companies(1)}})
		ctx, admin, h := testContext(t), c.Dial(0), c.Dial(1)
		load, stop := context.WithTimeout(ctx, 10*time.Second)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		var created []string
		wg.Go(func() {
			for load.Err() == nil {
				name := fmt.Sprint("t", len(created))
				if _, err := h.MakeTable(ctx, message.Table{Name: name, Key: "text", Types: []json.RawMessage{json.RawMessage(`"int"`)}}); err != nil {
					t.Error(err)
					return
				}
				created = append(created, name)
			}
		})
		wg.Go(func() {
			for i := 0; load.Err() == nil; i++ {
				if _, err := h.MallocNamed(ctx, 8, fmt.Sprint("n", i)); err != nil {
					t.Error(err)
					return
				}
			}
		})
		holds := 0
		restored := ok(admin.Restore(wait.WithProgress(load, func(format string, args ...any) {
			if fmt.Sprintf(format, args...) == testcluster.RestoreFrozen {
				holds++
				time.Sleep(3 * time.Second) // longer than the pause of one poll
			}
		}), ok(admin.Snap(load, ""))(t).ID))(t)
		stop()
		wg.Wait()
		if holds != 1 {
			t.Errorf("the restore blocked writes %d times", holds)
		}
		kept := slices.Concat(ok(admin.Past(ctx, restored.Undo.ID))(t).Record.Tables, ok(admin.Decided(ctx))(t).Tables)
		for _, name := range created {
			if !slices.ContainsFunc(kept, func(x message.Table) bool { return x.Name == name }) {
				t.Errorf("table %s is in neither the heap nor the undo snapshot", name)
			}
		}

		check(t, c.KillRestore(ctx, restored.Undo.ID, testcluster.RestoreFrozen))
		makeTable(ctx, t, h, "after") // the pause ends without its client
	})
}
