package integration_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// signedCluster is a cluster with signed registers.
type signedCluster struct{ *testcluster.Cluster }

// newSignedCluster starts a cluster with four replicas per register, and waits until the directory lists the keys of all nodes.
func newSignedCluster(t *testing.T, nodes int) (*signedCluster, context.Context) {
	h := &signedCluster{testcluster.New(t, nodes, func(s *message.Settings) {
		s.Companies, s.Signed, s.RegisterReplicas = 1, true, signed.MinReplicas
	})}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	h.WaitDirectory("the keys of all nodes", func(d *message.Directory) bool { return len(d.Writers) == nodes })
	return h, ctx
}

func (h *signedCluster) lie(node message.NodeID, how faults.Lie) {
	h.Nodes[node].SetFaults(faults.View{Lie: how})
}

func (h *signedCluster) expectValue(ctx context.Context, heap *client.Heap, address uint64, want string) {
	h.T.Helper()
	if r, err := heap.ReadRegister(ctx, address); err != nil || string(r.Value) != want {
		h.T.Fatalf("register %d has %.40q, want %.40q: %v", address, r.Value, want, err)
	}
}

func (h *signedCluster) eventually(ctx context.Context, what string, is func() bool) {
	h.T.Helper()
	for !is() {
		if time.Sleep(20 * time.Millisecond); ctx.Err() != nil {
			h.T.Fatalf("%s did not come about", what)
		}
	}
}

// evidenceAt returns the evidence that a node stores, without triggering an audit.
func (h *signedCluster) evidenceAt(ctx context.Context, node message.NodeID) string {
	return string(testcluster.Must[*message.Message](h.T)(h.Nodes[node].Heap().Ask(ctx, node, message.New(message.REGLIARS))).Data)
}

// Every kind of lie is tolerated, and the nodes themselves prove all of them except silence. The liar is also a client.
func TestSignedRegistersTolerateEachLie(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 4)
		heap := h.Nodes[0].Heap()
		for _, how := range []faults.Lie{faults.Silent, faults.Old, faults.Other, faults.Split} {
			h.lie(2, how)
			round := 0
			step := func() {
				round++
				value := fmt.Sprint(how, round) + strings.Repeat(".", round%3*20_000)
				testcluster.Must[message.Tag](t)(h.Nodes[message.NodeID(round%4)].Heap().WriteRegister(ctx, uint64(round%2), []byte(value)))
				for _, n := range h.Nodes {
					h.expectValue(ctx, n.Heap(), uint64(round%2), value)
				}
			}
			for range 8 {
				step()
			}
			h.eventually(ctx, "evidence of "+how.String(), func() bool {
				step()
				return how == faults.Silent || strings.Contains(h.evidenceAt(ctx, 1), `"node":2`)
			})
			liars := testcluster.Must[[]client.Liar](t)(heap.Liars(ctx))
			if how == faults.Silent && len(liars) > 0 || slices.ContainsFunc(liars, func(l client.Liar) bool { return l.Node != 2 }) {
				t.Errorf("%s: %+v", how, liars)
			}
			h.lie(2, 0)
			h.eventually(ctx, "forgiveness", func() bool {
				return len(testcluster.Must[[]message.NodeID](t)(heap.Forgive(ctx, 2))) == 0 && !strings.Contains(h.evidenceAt(ctx, 1), "node")
			})
		}
	})
}

// Writers of one register, several of them with one key, all get tags of their own, and the greatest stays.
func TestSignedConcurrentWriters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 4)
		h.lie(3, faults.Split)
		var mu sync.Mutex // guards values
		values := map[message.Tag]string{}
		var wg sync.WaitGroup
		for w := range 6 {
			wg.Go(func() {
				for i := range 10 {
					value := fmt.Sprint(w, "/", i)
					tag, err := h.Nodes[message.NodeID(w%3)].Heap().WriteRegister(ctx, 1, []byte(value))
					mu.Lock()
					if _, twice := values[tag]; err != nil || twice {
						t.Errorf("%s: %s, %v", value, tag, err)
					}
					values[tag] = value
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		var last message.Tag
		for tag := range values {
			if tag.Compare(last) > 0 {
				last = tag
			}
		}
		h.expectValue(ctx, h.Nodes[3].Heap(), 1, values[last])
	})
}

func TestSignedRefusals(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 4)
		heap := h.Nodes[0].Heap()
		largest := bytes.Repeat([]byte("x"), message.MaxSigned)
		testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, largest))
		if _, err := heap.WriteRegister(ctx, 1, append(largest, 'x')); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("one byte more: %v", err)
		}
		for op, want := range map[message.Op]message.Code{message.REGPUT: message.Unsupported, message.REGSTORE: message.Forbidden} {
			q := signed.Request{Op: message.REGSTORE, Register: message.RegisterID{Address: 1}, Epoch: 1}
			q.Record.Tag.TS = 9
			m := q.Message()
			m.Op = op
			m.SetTag(q.Record.Tag)
			if a, err := heap.Ask(ctx, 1, m); err == nil && a.Status != want || err != nil && message.CodeOf(err) != want {
				t.Errorf("%s without signatures: %v, %v", op, a, err)
			}
		}
		h.expectValue(ctx, h.Nodes[1].Heap(), 1, string(largest))
		h.eventually(ctx, "a list with the size of the value alone", func() bool {
			rows := testcluster.Must[[]client.RegisterEntry](t)(heap.ListRegisters(ctx, 0, 0, 10))
			return len(rows) == 1 && rows[0].Size == message.MaxSigned
		})
	})
}

// A write that was given up with permits of two replicas is finished by the client's next one, which they would refuse otherwise.
func TestSignedAbandonedWrite(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 4)
		heap := h.Nodes[0].Heap()
		testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, []byte("first")))
		for _, id := range []message.NodeID{2, 3} {
			h.Nodes[id].SetFaults(faults.View{DiskSlow: 2 * time.Second})
		}
		value := []byte("second")
		for {
			soon, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			_, err := heap.WriteRegister(soon, 1, value)
			if cancel(); err != nil && strings.Contains(err.Error(), "may still take effect") {
				break
			} else if ctx.Err() != nil {
				t.Fatal(err)
			}
		}
		clear(value) // it is the caller's again
		for _, id := range []message.NodeID{2, 3} {
			h.Nodes[id].SetFaults(faults.View{})
		}
		h.lie(3, faults.Silent)
		if tag := testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, []byte("third"))); tag.TS < 3 {
			t.Errorf("the third write has tag %s", tag)
		}
		h.expectValue(ctx, h.Nodes[1].Heap(), 1, "third")
	})
}

// byzantineClient is a client that deviates from the protocol.
type byzantineClient struct {
	h   *signedCluster
	key signed.PrivateKey
}

// certify runs a write of register 1 up to the point of storing its value. It returns false if the replicas refuse the certificate.
func (r byzantineClient) certify(ctx context.Context, value string) (record signed.Record, certified bool) {
	heap := r.h.Nodes[0].Heap()
	trust := signed.NewTrust(testcluster.Must[*message.Directory](r.h.T)(heap.Decided(ctx)), signed.Verify)
	var salt signed.Nonce
	_, _ = rand.Read(salt[:])
	op := signed.NewWrite(trust, message.RegisterID{Address: 1}, salt, r.key, []byte(value))
	for forbidden := map[message.Member]bool{}; len(forbidden) <= 1 && ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		q := op.Request()
		if q.Op == message.REGSTORE && string(q.Record.Value) == value {
			return q.Record, true
		}
		m := q.Message()
		m.Epoch = trust.Directory
		for _, to := range op.Waiting() {
			own := *m
			a, err := heap.Ask(ctx, to.Node, &own)
			if err == nil {
				err = a.Err()
			}
			if message.CodeOf(err) == message.Forbidden {
				forbidden[to] = true
			} else if err == nil && op.Step(testcluster.Must[signed.Reply](r.h.T)(signed.ParseReply(a.Data))) {
				break
			}
		}
	}
	return record, false
}

// A client keeps one write in reserve and gets no second one, also after all replicas have restarted (QUORUM5). Shut out, it gets none
// when that one is overwritten (DIRECTORY18).
func TestLyingClient(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 4)
		restart := func() {
			for id := range message.NodeID(4) {
				h.Stop(id)
			}
			for id := range message.NodeID(4) {
				h.Start(id)
			}
			for _, n := range h.Nodes {
				h.Ready(n)
			}
		}
		r := byzantineClient{h, signed.NewKey(make([]byte, 32))}
		if err := h.Nodes[0].Heap().RPC.Change(ctx, message.REGKEY, message.Writer{Key: r.key.Public()}); err != nil {
			t.Fatal(err)
		}
		if _, ok := r.certify(ctx, "in reserve"); !ok {
			t.Fatal("it gets no certificate")
		}
		restart()
		if _, ok := r.certify(ctx, "another"); ok {
			t.Error("it gets a second certificate")
		}
		heap := h.Nodes[1].Heap()
		for range 2 {
			testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, []byte("honest")))
		}
		if err := heap.BanWriter(ctx, r.key.Public()); err != nil {
			t.Fatal(err)
		}
		restart()
		if _, ok := r.certify(ctx, "shut out"); ok {
			t.Error("it gets a certificate though it is shut out")
		}
		if err := h.Nodes[1].Heap().AdmitWriter(ctx, r.key.Public()); err != nil {
			t.Fatal(err)
		}
		if _, ok := r.certify(ctx, "admitted"); !ok {
			t.Error("it gets no certificate though it is admitted")
		}
		h.expectValue(ctx, h.Nodes[2].Heap(), 1, "honest")
	})
}

// An honest client that is shut out hears so, and can still read. One whose key has fallen off the list has it listed again.
func TestSignedClientAndItsKey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 4)
		heap, other := h.Nodes[0].Heap(), h.Nodes[1].Heap()
		testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, []byte("first")))
		if err := other.BanWriter(ctx, heap.Writer()); err != nil {
			t.Fatal(err)
		}
		if _, err := heap.WriteRegister(ctx, 1, []byte("second")); message.CodeOf(err) != message.Forbidden {
			t.Errorf("shut out: %v", err)
		}
		h.expectValue(ctx, heap, 1, "first")
		leave := message.New(message.REGKEY)
		leave.Value, leave.Data = message.KeyUnregister, message.JSON(message.Writer{Key: heap.Writer()})
		if err := other.AdmitWriter(ctx, heap.Writer()); err != nil {
			t.Fatal(err)
		}
		h.eventually(ctx, "the key's removal", func() bool {
			for id := range h.Nodes {
				m := *leave
				if a, err := other.Ask(ctx, id, &m); err == nil && a.Status == message.Done {
					return true
				}
			}
			return false
		})
		testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, []byte("third")))
		h.expectValue(ctx, other, 1, "third")
	})
}

// QUORUM6: a replica catches up, and registers move, while a liar lists values that there are not. Certificates outlive their signers.
func TestSignedRegistersMoveBesideALiar(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 6)
		heap := h.Nodes[0].Heap()
		spread := func(nodes ...message.NodeID) {
			t.Helper()
			if err := heap.SpreadRegisters(ctx, nodes, nil); err != nil {
				t.Fatal(err)
			}
		}
		spread(0, 1, 2, 3)
		h.Stop(3)
		for i := range uint64(20) {
			testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, i, fmt.Append(nil, "value ", i)))
		}
		h.lie(1, faults.Other)
		h.Ready(h.Start(3))
		h.eventually(ctx, "catching up", func() bool {
			rows, _ := heap.ListRegisters(ctx, 3, 0, 100)
			for _, r := range rows {
				if r.Tag.TS != 1 {
					t.Fatalf("node 3 has stored %+v", r)
				}
			}
			return len(rows) == 20
		})
		spread(0, 1, 4, 5)
		h.Stop(2)
		h.Stop(3)
		for i := range uint64(20) {
			h.expectValue(ctx, h.Nodes[5].Heap(), i, fmt.Sprint("value ", i))
		}
	})
}

// QUORUM6: a member that lists a register without a certificate is left out of the move, and the register does not come about.
func TestSignedRegistersMoveWithoutAFalseList(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := newSignedCluster(t, 5)
		heap := h.Nodes[0].Heap()
		if err := heap.SpreadRegisters(ctx, []message.NodeID{0, 1, 2, 3}, nil); err != nil {
			t.Fatal(err)
		}
		testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, 1, []byte("true")))
		h.Stop(2)
		store := testcluster.Must[*disk.Store](t)(disk.Open(filepath.Join(h.Dir(2), "registers"), disk.Identity{Cluster: h.Settings.Cluster, Node: 2},
			disk.Options{Shards: ring.Shards, Shard: ring.Shard}))
		invented, kept := signed.Record{Value: []byte("invented")}, make(chan error, 1)
		invented.Tag.TS = 7
		store.Put(message.RegisterID{Address: 2}, invented.Tag, invented.Append(nil), func(err error) { kept <- err })
		if err := errors.Join(<-kept, store.Close()); err != nil {
			t.Fatal(err)
		}
		h.Ready(h.Start(2))

		if err := heap.SpreadRegisters(ctx, []message.NodeID{0, 1, 2, 4}, nil); err != nil {
			t.Fatal(err)
		}
		h.Stop(3)
		h.expectValue(ctx, h.Nodes[4].Heap(), 1, "true")
		rows, err := heap.ListRegisters(ctx, 4, 0, 100)
		if err != nil || len(rows) > 1 || len(rows) == 1 && rows[0].Tag.TS != 1 {
			t.Errorf("the new replica has %+v: %v", rows, err)
		}
	})
}
