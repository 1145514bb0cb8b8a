package integration_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Company 3 gives all its slots of one table away, and receives those of another, while one of its owners is down. It is then recovered
// from that owner, while a second company has no majority, so that the tables cannot be repaired as a whole.
func TestRecoveryFromAReplicaThatMissedAMove(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h := c.Dial(0)
		makeTable(ctx, t, h, "given")
		makeTable(ctx, t, h, "received")
		d := ok(h.Decided(ctx))(t)
		// Company N is owned by nodes N-1, N and N+1. Company 4 is lost with company 3, and company 1 keeps its majority.
		survivor, lost := message.NodeID(2), []message.NodeID{3, 4}
		var moved []string
		for i := range 40 {
			key := fmt.Sprint("k", i)
			if check(t, tableStore(h.Heap, "given").put(ctx, key)); ok(h.TablePlace(ctx, "given", key))(t) == 3 {
				moved = append(moved, key)
			}
		}
		time.Sleep(time.Second)
		stale := c.Dial(survivor)
		c.Kill(survivor)
		check(t, h.MoveSlots(ctx, "given", d.Table("given").SlotsOf(3), 1))
		check(t, h.MoveSlots(ctx, "received", d.Table("received").SlotsOf(1), 3))
		check(t, tableStore(h.Heap, "given").remove(ctx, moved[0]))
		c.Kill(lost...)
		c.Restart(survivor)

		var plan client.Recovery
		c.Wait("the recovery", func() bool {
			var err error
			plan, err = h.Recover(ctx, 3, true)
			return err == nil
		})
		if !slices.Equal(plan.Tables, []string{"received"}) || !strings.Contains(plan.Loses(), "keys of table received that were moved") {
			t.Errorf("the plan must name the table whose keys are lost, and only that: %q, %s", plan.Tables, plan.Loses())
		}
		if _, err := stale.TableGet(ctx, "given", moved[0]); message.CodeOf(err) != message.Missing {
			t.Errorf("a key that was removed after its move: %v, want missing", err)
		}
		ok(stale.TablePut(ctx, "given", moved[1], []byte("2"), client.AnyVersion))(t)
		if got := string(ok(h.TableGet(ctx, "given", moved[1]))(t).Value); got != "2" {
			t.Errorf("a put after the recovery is lost: the value is %s", got)
		}
	})
}

// The repair of a recovered company waits for the locks on the table. Overlapping transactions on its remaining keys must not starve it.
func TestRepairAmidTransactions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		table := ok(h.Decided(ctx))(t).Table("t")
		shared := message.Item{Kind: message.CheckKey, Key: append(ok(hex.DecodeString(table.ID))(t), message.TableKeys, 'k')}
		for slots.Initial(slots.LayoutOf(table)).Owner(shared.Key) != 3 {
			shared.Key = append(shared.Key, 'k')
		}
		abandon := func(seq uint64) error { // the leader ends the transaction two seconds later
			m := message.New(message.PREPARE)
			m.Txn, m.Value, m.Data = message.Txn{Client: message.ClientID{1}, Seq: seq}, 1, message.AppendItem(nil, &shared)
			a, err := h.RPC.Forward(ctx, 3, m)
			if err != nil {
				return err
			}
			return a.Err()
		}
		check(t, abandon(1))
		time.Sleep(time.Second)
		c.Kill(2)
		check(t, h.MoveSlots(ctx, "t", table.SlotsOf(3)[:1], 1))
		c.Kill(3, 4)
		c.Restart(2)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() {
			for seq := uint64(2); wait.Sleep(ctx, 200*time.Millisecond); seq++ {
				_ = abandon(seq) // the company is down at first
			}
		})
		c.Wait("the recovery", func() bool {
			_, err := h.Recover(ctx, 3, true)
			return err == nil
		})
		check(t, h.Store.RepairIn(ctx, table, 3))
	})
}

// The survivor has a name that was freed and then reused in another company. Once the recovery has returned, freeing that name is final.
func TestRecoveryFromAReplicaThatMissedAFreeOfAName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h := c.Dial(0)
		nameIn := func(company message.CompanyID) message.Addr {
			for {
				a := ok(h.Malloc(ctx, 64))(t).Address
				if home, _ := a.Company(); home == company {
					check(t, h.Name(ctx, "config", a))
					return a
				}
			}
		}
		old := nameIn(3) // owned by nodes 2, 3 and 4
		time.Sleep(time.Second)
		c.Kill(2)
		check(t, h.Free(ctx, old))
		current := nameIn(1)
		c.Kill(3, 4)
		c.Restart(2)
		c.Wait("the recovery", func() bool {
			_, err := h.Recover(ctx, 3, true)
			return err == nil
		})
		if ok(h.Decided(ctx))(t).Reindexing() {
			t.Error("the recovery returned before the directory had loaded the names")
		}
		check(t, h.Free(ctx, current))
		time.Sleep(2 * time.Second)
		if a, err := h.Named(ctx, "config"); message.CodeOf(err) != message.NotAllocated {
			t.Errorf("the freed name resolves to %s, %v", a, err)
		}
	})
}

// Company 3 applies a change, but its reply is lost, and so is the stored reply in a recovery. The effect survives in another company.
// The client is still retrying, and must not apply the change a second time.
func TestRetryAcrossARecovery(t *testing.T) {
	slow.Thorough(t)
	// change is the request. overwrite waits for its effect, takes that out of company 3, and replaces it with 7. read returns the value.
	type scenario struct {
		change    func(*client.Conn) error
		overwrite func()
		read      func() uint64
	}
	movedKey := func(ctx context.Context, t *testing.T, c *testcluster.Cluster, h *client.Conn) scenario {
		makeTable(ctx, t, h, "t")
		key := "k"
		for ok(h.TablePlace(ctx, "t", key))(t) != 3 {
			key += "k"
		}
		for range 2 { // a restarted replica may not know that its last entry was committed, and an empty one cannot be recovered
			check(t, tableStore(h.Heap, "t").put(ctx, key))
			check(t, tableStore(h.Heap, "t").remove(ctx, key))
		}
		return scenario{
			change: func(h *client.Conn) error {
				_, err := h.TablePut(ctx, "t", key, []byte("1"), client.AnyVersion)
				return err
			},
			overwrite: func() {
				c.Wait("the put", func() bool { _, err := h.TableGet(ctx, "t", key); return err == nil })
				check(t, h.MoveSlots(ctx, "t", ok(h.Decided(ctx))(t).Table("t").SlotsOf(3), 1))
				ok(h.TablePut(ctx, "t", key, []byte("7"), client.AnyVersion))(t)
			},
			read: func() uint64 {
				return ok(strconv.ParseUint(string(ok(h.TableGet(ctx, "t", key))(t).Value), 10, 64))(t)
			},
		}
	}
	transaction := func(ctx context.Context, t *testing.T, c *testcluster.Cluster, h *client.Conn) scenario {
		words := map[message.CompanyID]message.Addr{}
		for words[3] == 0 || words[5] == 0 {
			a := ok(h.Malloc(ctx, 1<<16))(t).Address
			home, _ := a.Company()
			words[home] = a
		}
		check(t, h.Lead(ctx, 5, 0)) // its reply to PREPARE must arrive
		read := func() uint64 { return ok(h.FetchAdd(ctx, words[5], 0))(t) }
		return scenario{
			change: func(h *client.Conn) error {
				return h.Atomically(ctx, func(tx *client.Tx) error { return errors.Join(tx.Add(words[3], 1), tx.Add(words[5], 1)) })
			},
			overwrite: func() {
				c.Wait("the commit", func() bool { return read() == 1 })
				ok(h.FetchAdd(ctx, words[5], 6))(t)
			},
			read: read,
		}
	}
	for name, prepare := range map[string]func(context.Context, *testing.T, *testcluster.Cluster, *client.Conn) scenario{
		"a key that has moved": movedKey, "a transaction's other company": transaction,
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.New(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				h := c.Dial(0)
				s := prepare(ctx, t, c, h)
				host, options := c.Network.NewHost(), c.Options()
				options.Dial = host.Dial
				writer := ok(client.DialWith(ctx, c.Address(0), options))(t)
				defer writer.Close()
				time.Sleep(time.Second)
				c.Kill(2) // company 3 is owned by nodes 2, 3 and 4
				check(t, h.Lead(ctx, 3, 3))
				ok(writer.Companies(ctx))(t) // connects to every node
				c.Network.Block(c.Host(3), host, true)
				c.Network.Block(c.Host(4), host, true)
				result := make(chan error, 1)
				go func() { result <- s.change(writer) }()
				s.overwrite()
				c.Kill(3, 4)
				c.Restart(2)
				c.Wait("the recovery", func() bool {
					_, err := h.Recover(ctx, 3, true)
					return err == nil
				})
				if err := <-result; message.CodeOf(err) != message.TooOld {
					t.Errorf("the retried change returned %v, want too_old", err)
				}
				if got := s.read(); got != 7 {
					t.Errorf("the value is %d, want 7: the change was applied twice", got)
				}
				check(t, s.change(writer)) // a new request is not affected
			})
		})
	}
}
