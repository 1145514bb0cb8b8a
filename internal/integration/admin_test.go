package integration_test

import (
	"context"
	"reflect"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// A retry of LeadAll under the same idempotency key returns the first result, and does not undo a later ClearMaster.
func TestLeadAllIsIdempotent(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		heap := testcluster.Smoke(t, 1).Heap()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		first, err := heap.Idempotent(message.ClientID{1}).LeadAll(ctx, 0)
		if err != nil || len(first.Leads)+len(first.Later) == 0 {
			t.Fatalf("%+v, %v", first, err)
		}
		if err := heap.Idempotent(message.ClientID{2}).ClearMaster(ctx); err != nil {
			t.Fatal(err)
		}
		if retry, err := heap.Idempotent(message.ClientID{1}).LeadAll(ctx, 0); err != nil || !reflect.DeepEqual(retry, first) {
			t.Errorf("the retry returned %+v, %v; want %+v", retry, err, first)
		}
		if d := testcluster.Must[*message.Directory](t)(heap.Decided(ctx)); d.Master != nil {
			t.Errorf("the retry made node %s the master again", *d.Master)
		}
	})
}

// A recovered company has one replica. It gets the others on nodes that are up, even if dead nodes are never replaced.
func TestRecoveredCompanyAvoidsDeadNodes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		c.Stop(1)
		c.Stop(2)
		if r, err := c.Nodes[0].Heap().Recover(ctx, 1, true); err != nil || r.Node != 0 {
			t.Fatalf("%+v, %v", r, err)
		}
		c.WaitDirectory("three owners that are up", func(d *message.Directory) bool {
			company := d.Company(1)
			return !company.Changing() && slices.Equal(slices.Sorted(slices.Values(company.OwnerNodes())), []message.NodeID{0, 3, 4})
		})
	})
}

// A node starts with the directory of the cluster's creation. It must find the cluster when none of those nodes is left.
func TestNodesStartAfterAllFoundersAreRemoved(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx := t.Context()
		a := ok(c.Heap().Malloc(ctx, 64))(t).Address
		ok(c.Heap().WriteAt(ctx, []byte("kept"), a))(t)
		join := func(key uint64) {
			c.Join(key)
			c.Announce()
		}
		for founder := range message.NodeID(3) {
			join(1 + uint64(founder))
			ok(c.Dial(3).Control.RemoveNode(ctx, founder, func(string) {}))(t)
			c.Stop(founder)
		}
		join(4)
		join(5)
		all := []message.NodeID{3, 4, 5, 6, 7} // two of them have no replica of the directory
		c.Kill(all...)
		for _, id := range all {
			c.Restart(id)
		}
		for _, id := range all {
			c.Ready(c.Nodes[id])
			if got := fixture.TextAt(ctx, t, c.Nodes[id].Heap(), a, 4); got != "kept" {
				t.Errorf("node %s reads %q", id, got)
			}
		}
	})
}
