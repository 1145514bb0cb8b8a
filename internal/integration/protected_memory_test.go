package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/client/mapped"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

const programSecret = "a program's secret"

// protectedCluster has tokens that are named after their roles, and the memory of a program that runs with --threads. Its nodes
// form a line, so that some requests are relayed.
type protectedCluster struct {
	*testcluster.API
	at message.Addr
}

func newProtectedCluster(t *testing.T) protectedCluster {
	tokens := [][]byte{tokenEntry("admin", ""), tokenEntry("read-write", "role:read-write"), tokenEntry("read-only", "role:read-only")}
	line := func(s *message.Settings) { s.Topology = []message.Edge{{A: 0, B: 1}, {A: 1, B: 2}} }
	c := protectedCluster{API: testcluster.Start(t, testcluster.Config{
		Nodes:   3,
		HTTP:    true,
		Options: []testcluster.Option{testcluster.Companies(1), line},
		Node:    func(cfg *node.Config) { cfg.Tokens, cfg.Guard = tokens, auth.NewGuard(tokens) },
	}).API()}

	admin := c.dialAs(0, message.Admin)
	file := &message.FileChange{Reserve: 1 << 20, UID: new(uint32(1000))}
	inCompany := &message.Mapping{Address: message.CompanyID(1).Base() + message.PageSize}
	c.at = testcluster.Must[*message.Mapping](t)(mapped.MapStep(t.Context(), admin.MapClient, inCompany, message.MapCreate, message.MapStep{File: file})).Address
	testcluster.Must[uint64](t)(admin.WriteAt(t.Context(), []byte(programSecret), c.at))
	return c
}

func (c protectedCluster) dialAs(id message.NodeID, role message.Access) *client.Heap {
	o := c.Options()
	o.Token = role.String()
	return c.DialWith(c.Address(id), o).Heap
}

func (c protectedCluster) sendAs(id int, role message.Access, request string) (status int, body string) {
	w := c.Send(id, strings.ReplaceAll(request, "$", c.at.String()), "Authorization: Bearer "+role.String())
	return w.Code, w.Body.String()
}

func (c protectedCluster) isIntact(t *testing.T) {
	t.Helper()
	got := make([]byte, len(programSecret))
	if err := c.dialAs(0, message.Admin).ReadAt(t.Context(), got, c.at); err != nil || string(got) != programSecret {
		t.Errorf("an admin reads %q, %v, want %q", got, err, programSecret)
	}
}

// memoryCalls has a call of each kind that touches the memory at a.
func memoryCalls(ctx context.Context, h *client.Heap, a message.Addr) map[string]error {
	word := make([]byte, 8)
	forged := message.New(message.READ)
	forged.Address, forged.Size, forged.Caller = a, 8, message.AdminCaller

	all := map[string]error{
		"ReadAt":     h.ReadAt(ctx, word, a),
		"Free":       h.Free(ctx, a),
		"Unmap":      h.Unmap(ctx, a),
		"AcceptLoss": h.AcceptLoss(ctx, a),
		"Tx.ReadAt":  h.Atomically(ctx, func(tx *client.Tx) error { return tx.ReadAt(word, a) }),
		"Tx.Store":   h.Atomically(ctx, func(tx *client.Tx) error { return tx.Store(a, 1) }),
		"Tx.Free":    h.Atomically(ctx, func(tx *client.Tx) error { return tx.Free(a) }),
	}
	_, all["WriteAt"] = h.WriteAt(ctx, word, a)
	_, _, all["CompareAndSwap"] = h.CompareAndSwap(ctx, a, 0, 1)
	_, all["FetchAdd"] = h.FetchAdd(ctx, a, 1)
	_, all["MapAt"] = h.MapAt(ctx, a)
	_, all["a READ that claims a caller"] = h.RPC.AtAddress(ctx, forged)
	return all
}

// Requests for protected memory, where $ is its address. The first ones leave it as it is.
var (
	harmlessMemoryRequests = []string{
		"GET /v1/memory/$",
		`POST /v1/memory/$/cas {"old":0,"new":1}`,
		`POST /v1/memory/$/add {"delta":0}`,
		`POST /v1/transactions {"do":[{"add":{"address":"$","delta":0}}]}`,
		`POST /v1/batch/read {"reads":[{"address":"$","size":18}]}`,
		`POST /v1/batch/write {"writes":[{"address":"$+100","value":"x"}]}`,
		`POST /v1/jobs {"job":"sha256","addresses":["$"]}`,
	}
	otherMemoryRequests = []string{
		"PUT /v1/memory/$ x",
		"DELETE /v1/allocations/$",
		`POST /v1/transactions {"if":[{"address":"$","word":0}]}`,
		`POST /v1/batch/free {"frees":[{"address":"$"}]}`,
		`POST /v1/leases {"address":"$","mode":"r","length_ms":5000}`,
	}
)

func TestLimitedRolesCannotAccessProtectedMemory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newProtectedCluster(t)
		for id := range 3 {
			for _, role := range []message.Access{message.ReadOnly, message.ReadWrite} {
				c.refuses(t, id, role)
			}
		}
		c.isIntact(t)
	})
}

func (c protectedCluster) refuses(t *testing.T, id int, role message.Access) {
	for call, err := range memoryCalls(t.Context(), c.dialAs(message.NodeID(id), role), c.at) {
		if message.CodeOf(err) != message.Forbidden {
			t.Errorf("%s as %s through node %d = %v, want Forbidden", call, role, id, err)
		}
	}
	for _, request := range append(harmlessMemoryRequests, otherMemoryRequests...) {
		if status, body := c.sendAs(id, role, request); !strings.Contains(body, `"forbidden"`) { // a batch has an error for each element
			t.Errorf("%s as %s on node %d = %d %.200s, want forbidden", request, role, id, status, body)
		}
	}
}

func TestAdminsAccessProtectedMemoryThroughEveryNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newProtectedCluster(t)
		for id := range 3 {
			for _, request := range harmlessMemoryRequests {
				if status, body := c.sendAs(id, message.Admin, request); status != http.StatusOK || strings.Contains(body, `"error"`) {
					t.Errorf("%s as admin on node %d = %d %.200s, want success", request, id, status, body)
				}
			}
			if _, err := c.dialAs(message.NodeID(id), message.Admin).FetchAdd(t.Context(), c.at, 0); err != nil {
				t.Errorf("FetchAdd as admin through node %d = %v, want success", id, err)
			}
		}
		c.isIntact(t)
	})
}

// Every role may view the heap and read its snapshots.
func TestViewsOmitProtectedMemory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newProtectedCluster(t)
		admin := c.dialAs(0, message.Admin)
		public := testcluster.Must[message.Allocation](t)(admin.Malloc(t.Context(), 16))
		testcluster.Must[uint64](t)(admin.WriteAt(t.Context(), []byte("public"), public.Address))

		status, graph := c.sendAs(2, message.ReadOnly, "GET /v1/graph.dot")
		if !strings.Contains(graph, "public") || strings.Contains(graph, "a prog") {
			t.Errorf("GET /v1/graph.dot = %d %s, want a preview of the public block only", status, graph)
		}

		if status, body := c.sendAs(0, message.Admin, "POST /v1/snapshots"); status >= 300 {
			t.Fatalf("POST /v1/snapshots = %d %s, want success", status, body)
		}
		id := testcluster.Must[*message.Directory](t)(admin.Directory(t.Context())).Snapshots[0].ID
		status, body := c.sendAs(0, message.ReadOnly, fmt.Sprintf("GET /v1/snapshots/%s/memory/$", id))
		if !strings.Contains(body, "not_allocated") {
			t.Errorf("reading the snapshot = %d %.200s, want not_allocated", status, body)
		}
	})
}
