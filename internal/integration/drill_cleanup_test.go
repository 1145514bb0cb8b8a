package integration_test

import (
	"context"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

type noFaults struct{}

func (noFaults) Do(context.Context, string) error { return nil }

// DRILL91, without access to HTTP. The first drill fails to start after it has filled the heap.
func TestDrillLeavesTheClusterAsItWas(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), testcluster.Start(t, testcluster.Config{Nodes: 1, Options: []testcluster.Option{testcluster.Companies(2)}})
		h := c.Dial(0).Heap
		const register = 1 + 1<<39 + 2 // in the first range that the workloads try
		testcluster.Must[message.Allocation](t)(h.MallocNamed(ctx, 64, "mine"))
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, message.Table{Name: "drill-notes", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}))
		testcluster.Must[client.TableRow](t)(h.TablePut(ctx, "drill-notes", "k", []byte("1"), client.AnyVersion))
		if _, err := h.WriteRegister(ctx, register, []byte("mine")); err != nil {
			t.Fatal(err)
		}
		inventory := func() (all []string) {
			add := func(v any, err error) {
				if all = append(all, string(message.JSON(v))); err != nil {
					t.Fatal(err)
				}
			}
			add(h.Table(ctx, 0, 100))
			add(h.Tables(ctx))
			add(h.Namespaces(ctx))
			add(h.KeptSnapshots(ctx))
			add(h.TableCount(ctx, "drill-notes", ""))
			x, err := h.ReadRegister(ctx, register)
			add(x.Value, err)
			return all
		}
		before := inventory()

		cluster := drill.Cluster{Faults: noFaults{}, View: h, Snapshots: drill.SnapshotStoreOf(h),
			Dial: func(context.Context, message.NodeID) (drill.Heap, func(), error) {
				return c.Dial(0).Heap, func() {}, nil
			},
			Command: func(context.Context) (drill.UserProcess, error) { return nil, context.Canceled }}
		cfg := drill.Config{Script: []drill.Step{{After: 6 * time.Second}}, Nodes: 1, Replicas: 1, Companies: 2,
			FullHeap: true, Clients: 1, Rate: 40, Registers: 1}
		if _, err := drill.Run(ctx, cluster, cfg, nil); err == nil {
			t.Fatal("the drill started without its command")
		}
		cluster.Command = nil
		res := testcluster.Must[*drill.Result](t)(drill.Run(ctx, cluster, cfg, nil))
		if !res.OK() || res.HTTP.Skipped == "" || res.HTTP.Filled == 0 || res.Keys.Moves == 0 {
			t.Error(res.Story())
		}
		if after := inventory(); !slices.Equal(after, before) {
			t.Errorf("before the drills: %s\nafter them: %s", before, after)
		}
	})
}
