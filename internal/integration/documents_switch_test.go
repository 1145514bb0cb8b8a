package integration_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// switchPatience is enough virtual time for the nodes to finish an abandoned switch of pager.
const switchPatience = 8 * time.Second

// abandonSwitch gives a namespace another pager with a new client, which dies at its first message for which dies returns true.
func abandonSwitch(t *testing.T, c *testcluster.Cluster, ns, pager string, dies func() bool) {
	t.Helper()
	ctx, die := context.WithCancel(t.Context())
	defer die()
	h := c.Dial(0)
	h.SetTrace(func(client.Event) {
		if dies() {
			die()
		}
	})
	if _, err := h.MakeNamespace(ctx, ns, message.Pager{Kind: pager}); err == nil {
		t.Fatalf("the switch of %s to %s has succeeded, want it canceled", ns, pager)
	}
}

// listedAs returns a function that reports whether a namespace has a pager.
func listedAs(t *testing.T, h *client.Conn, ns, pager string) func() bool {
	return func() bool { return ok(h.Decided(t.Context()))(t).Table(ns).Pager.Kind == pager }
}

// hasMarker reports whether a company refuses the ordinary changes of a namespace.
func hasMarker(t *testing.T, h *client.Conn, ns string, company message.CompanyID) bool {
	m := message.New(message.GET)
	m.Data = slots.MarkerOf(ok(h.Decided(t.Context()))(t).Table(ns))
	return ok(h.RPC.Forward(t.Context(), company, m))(t).GetReply().Version != 0
}

// acceptedWrites counts how many of 8 documents, which cover both companies, the client can write at once.
func acceptedWrites(t *testing.T, h *client.Conn, ns string) (accepted int) {
	for i := range 8 {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // a custom pager that does not run never answers
		edit := client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: fixture.Entry("", "text")}}}
		if _, err := h.EditDocument(ctx, fmt.Sprint(ns, "/k", i), &edit, client.AnyVersion); err == nil {
			accepted++
		}
		cancel()
	}
	return accepted
}

func TestNodesFinishAnAbandonedSwitch(t *testing.T) {
	for _, x := range []struct {
		from, to string
	}{
		{"cluster", "readonly"},
		{"live", "readonly"},
		{"cluster", "custom"},
	} {
		testcluster.Subtest(t, fmt.Sprint(x), func(t *testing.T) {
			_, c := startNode(t, 2)
			ctx, admin := t.Context(), c.Dial(0)
			ok(admin.MakeNamespace(ctx, "n", message.Pager{Kind: x.from}))(t)
			program := c.Dial(0)
			if n := acceptedWrites(t, program, "n"); n != 8 {
				t.Fatalf("%d writes were accepted before the switch, want 8", n)
			}

			abandonSwitch(t, c, "n", x.to, listedAs(t, admin, "n", x.to))
			halfway := ok(admin.Snap(ctx, ""))(t).ID
			time.Sleep(switchPatience)
			if n := acceptedWrites(t, program, "n"); n != 0 {
				t.Errorf("%d writes were accepted after the switch, want none", n)
			}

			ok(admin.Restore(ctx, halfway))(t)
			time.Sleep(switchPatience)
			if !hasMarker(t, admin, "n", 1) || !hasMarker(t, admin, "n", 2) {
				t.Error("a company lacks the marker after a restore of the unfinished switch, want it in both")
			}
		})
	}
}

// The client of this switch dies after it has removed markers, and before it changes the directory.
func TestNodesUndoAnAbandonedSwitchToWritable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, c := startNode(t, 2)
		ctx, admin := t.Context(), c.Dial(0)
		ok(admin.MakeNamespace(ctx, "n", message.Pager{}))(t)
		program := c.Dial(0)
		acceptedWrites(t, program, "n")
		ok(admin.MakeNamespace(ctx, "n", message.Pager{Kind: "readonly"}))(t)

		abandonSwitch(t, c, "n", "cluster", func() bool { return !hasMarker(t, admin, "n", 1) })
		time.Sleep(switchPatience)
		if !listedAs(t, admin, "n", "readonly")() {
			t.Fatal("the pager has changed, want the client to die before that")
		}
		if n := acceptedWrites(t, program, "n"); n != 0 {
			t.Errorf("%d writes were accepted, want none", n)
		}
	})
}

// The nodes put the markers back while the client stands still before its change of the directory.
func TestSlowSwitchToWritable(t *testing.T) {
	for _, fate := range []string{"returns", "dies"} {
		testcluster.Subtest(t, fate, func(t *testing.T) {
			_, c := startNode(t, 2)
			admin, slow := c.Dial(0), c.Dial(0)
			ok(admin.MakeNamespace(t.Context(), "n", message.Pager{Kind: "readonly"}))(t)
			ctx, die := context.WithCancel(t.Context())
			defer die()
			var stalled atomic.Bool
			slow.SetTrace(func(e client.Event) {
				if e.Message != nil && e.Message.Op == message.TABLEADD && !stalled.Swap(true) {
					time.Sleep(switchPatience)
				}
				if fate == "dies" && listedAs(t, admin, "n", "cluster")() {
					die()
				}
			})

			_, err := slow.MakeNamespace(ctx, "n", message.Pager{})
			if fate == "returns" {
				check(t, err)
			} else {
				time.Sleep(switchPatience)
			}
			if n := acceptedWrites(t, c.Dial(0), "n"); n != 8 {
				t.Errorf("%d writes were accepted, want 8", n)
			}
		})
	}
}

// A node is about to remove a leftover marker when the namespace becomes read-only again.
func TestLateFinishKeepsANewerSwitch(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, c := startNode(t, 1)
		ctx, admin, finisher := t.Context(), c.Dial(0), c.Dial(0)
		table := ok(admin.MakeNamespace(ctx, "n", message.Pager{Kind: "readonly"}))(t)
		table.Pager = &message.Pager{Kind: "cluster"}
		check(t, admin.RPC.Change(ctx, message.TABLEADD, table))

		var switched, unprotected atomic.Bool
		finisher.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.CHANGE && !switched.Swap(true) {
				ok(admin.MakeNamespace(ctx, "n", message.Pager{Kind: "readonly"}))(t)
			}
			if !hasMarker(t, admin, "n", 1) {
				unprotected.Store(true)
			}
		})
		d := ok(admin.Decided(ctx))(t)
		check(t, finisher.Store.FinishSwitchIn(multistep.At(ctx, d), d, "n", 1))
		if !switched.Load() || unprotected.Load() {
			t.Errorf("switched: %t, marker removed: %t; want a switch whose marker stays", switched.Load(), unprotected.Load())
		}
	})
}

// A failed company stops neither its neighbors' part of many switches, nor its own once it is back.
func TestAbandonedSwitchesDuringAnOutage(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(3), testcluster.ReplaceAfter(time.Hour))
		ctx, admin := t.Context(), c.Dial(0)
		var tables []message.Table
		for i := range 40 {
			tables = append(tables, ok(admin.MakeNamespace(ctx, fmt.Sprint("n", i), message.Pager{}))(t))
		}
		requireMarkers := func(company message.CompanyID) {
			time.Sleep(4 * switchPatience)
			for _, table := range tables {
				if !hasMarker(t, admin, table.Name, company) {
					t.Fatalf("company %s accepts writes to %s, want it read-only", company, table.Name)
				}
			}
		}

		c.Kill(3, 4) // company 3 is owned by nodes 2, 3 and 4
		for _, table := range tables {
			table.Pager = &message.Pager{Kind: "readonly"}
			check(t, admin.RPC.Change(ctx, message.TABLEADD, table))
		}
		requireMarkers(1)
		c.Restart(3)
		requireMarkers(3)
	})
}

// The directory refuses the new pager, and the client then fails to put the markers back.
func TestRefusedSwitchReportsTheRefusal(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, c := startNode(t, 2)
		h := c.Dial(0)
		ok(h.MakeNamespace(t.Context(), "n", message.Pager{Kind: "readonly"}))(t)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		h.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Status == message.InvalidArgument {
				cancel()
			}
		})
		_, err := h.MakeNamespace(ctx, "n", message.Pager{Kind: "unheard-of"})
		if message.CodeOf(err) != message.Canceled || !strings.Contains(err.Error(), "unheard-of") {
			t.Errorf("MakeNamespace = %v, want Canceled with the refusal of the pager", err)
		}
	})
}
