package integration_test

import (
	"context"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A Heap from Idempotent embeds its own copy of each feature client. One that still pointed to the original Heap would send
// with that Heap's random client ID, and a retry from another process would be applied a second time.
func TestEmbeddedClientsUseTheDerivedIdentity(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startCluster(t, 1, 16<<20)
		setup := c.dial()
		block := ok(setup.Malloc(c.ctx, message.PageSize))(t).Address
		c.makeTable(setup, "t", "text", "int")
		ok(setup.MakeNamespace(c.ctx, "n", message.Pager{}))(t)
		ok(setup.MakeNamespace(c.ctx, "p", message.Pager{Kind: message.PagerCustom}))(t)
		// Only the first message matters, so the results are ignored.
		calls := map[string]func(context.Context, *client.Heap){
			"ForCommands":    func(ctx context.Context, h *client.Heap) { _, _ = h.MallocIn(ctx, 1, 8, "in") },
			"BatchClient":    func(ctx context.Context, h *client.Heap) { _, _ = h.MallocBatch(ctx, []uint64{8}) },
			"NameClient":     func(ctx context.Context, h *client.Heap) { _ = h.Unname(ctx, "x") },
			"LeaseClient":    func(ctx context.Context, h *client.Heap) { _, _ = h.Lease(ctx, block, "r", time.Second) },
			"MapClient":      func(ctx context.Context, h *client.Heap) { _ = h.Unmap(ctx, block) },
			"JobClient":      func(ctx context.Context, h *client.Heap) { _ = h.DropJob(ctx, "x") },
			"ProofClient":    func(ctx context.Context, h *client.Heap) { _, _ = h.Keys(ctx) },
			"TableClient":    func(ctx context.Context, h *client.Heap) { _ = h.TableRemove(ctx, "t", "x", client.AnyVersion) },
			"DocumentClient": func(ctx context.Context, h *client.Heap) { _ = h.DropDocument(ctx, "n/x", client.AnyVersion) },
			"PagerClient":    func(ctx context.Context, h *client.Heap) { _, _ = h.PushDocument(ctx, "p/x", 1, nil) },
			"SnapshotClient": func(ctx context.Context, h *client.Heap) { _ = h.Schedule(ctx, message.Schedule{Keep: 1}) },
			"RegisterClient": func(ctx context.Context, h *client.Heap) { _, _ = h.WriteRegister(ctx, 1, []byte("x")) },
			"LockClient":     func(ctx context.Context, h *client.Heap) { _ = h.ReleaseLock(ctx, "x", 1) },
			"TransferClient": func(ctx context.Context, h *client.Heap) {
				_, _ = h.ImportTable(ctx, "t", strings.NewReader("key,value\ny,1\n"), client.ImportOptions{})
			},
			"AdminClient": func(ctx context.Context, h *client.Heap) { _ = h.ClearMaster(ctx) },
		}
		processes := []*client.Conn{c.dial(), c.dial()}
		for field := range reflect.TypeFor[client.Heap]().Fields() {
			if !field.Anonymous {
				continue
			}
			call := calls[field.Name]
			if call == nil {
				t.Errorf("Heap embeds %s; add a call of one of its methods", field.Name)
				continue
			}
			// send returns the client ID of the call's first logged message. Only the derived Heap is traced.
			send := func(process *client.Conn, key byte) (id message.ClientID) {
				var mu sync.Mutex
				traced := false
				h := process.Idempotent(message.ClientID{key, byte(field.Index[0])})
				h.SetTrace(func(e client.Event) {
					mu.Lock()
					defer mu.Unlock()
					if traced = true; e.Message != nil && e.Message.Op.Logged() && id == (message.ClientID{}) {
						id = e.Message.Client
					}
				})
				ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
				defer cancel()
				call(ctx, h)
				mu.Lock()
				defer mu.Unlock()
				if !traced {
					t.Errorf("%s sent nothing through the derived Heap", field.Name)
				}
				return id
			}
			first, retry, other := send(processes[0], 1), send(processes[1], 1), send(processes[0], 2)
			if field.Name != "ProofClient" && (first != retry || first == other) { // proofs change nothing
				t.Errorf("%s sent as %s, its retry as %s, and another request as %s", field.Name, first, retry, other)
			}
		}
	})
}
