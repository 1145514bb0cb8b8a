package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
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
