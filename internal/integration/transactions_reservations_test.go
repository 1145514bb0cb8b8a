package integration_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// wantExtents waits until the companies of node 0 have this many ranges in use, whether allocated or reserved.
func wantExtents(c *testcluster.Cluster, n string) {
	c.T.Helper()
	c.WaitRows(c.Nodes[0], "select count(*) from extents", "[["+n+"]]")
}

func TestSessionOfADeadClientLeavesNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		conn := c.Dial(0)
		s := ok(conn.Begin(ctx))(t)
		ok(s.Malloc(ctx, 100, client.MallocOptions{}))(t)
		ok(s.Malloc(ctx, 100, client.MallocOptions{Name: "named"}))(t)
		ok(ok(s.Tx(ctx))(t).Malloc(100))(t)
		wantExtents(c, "3")

		check(t, conn.Close()) // which does not abort the session
		time.Sleep(message.ReservationTTL)
		wantExtents(c, "0")
		_, err := c.Heap().Named(ctx, "named")
		wantCode(t, "its name", err, message.NotAllocated)
	})
}

// The reservations outlast their TTL, and the leader that has granted them.
func TestSessionRenewsItsReservations(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), testcluster.New(t, 3, testcluster.Companies(1))
		conn := c.Dial(0)
		s := ok(conn.Begin(ctx))(t)
		block := ok(s.Malloc(ctx, 5, client.MallocOptions{Acks: message.AcksMajority}))(t)
		check(t, s.WriteAt(ctx, []byte("hello"), block.Address))

		time.Sleep(message.ReservationTTL + 5*time.Second)
		c.Stop(*ok(conn.Companies(ctx))(t)[1].Leader)
		time.Sleep(message.ReservationTTL + 5*time.Second)

		ok(s.Commit(ctx))(t)
		got := make([]byte, 5)
		check(t, conn.ReadAt(ctx, got, block.Address))
		if acks := ok(conn.Lookup(ctx, block.Address))(t).Acks; string(got) != "hello" || acks != message.AcksMajority {
			t.Errorf("the block has %q, and the acks %v", got, acks)
		}
	})
}

// A commit whose reservation is gone fails without waiting for its timeout, and spares the block that has taken the address.
func TestSessionCannotCommitALapsedReservation(t *testing.T) {
	for name, options := range map[string]client.MallocOptions{"unnamed": {}, "named": {Name: "named"}} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			ctx, c := startNode(t, 1)
			conn := c.Dial(0)
			s := ok(conn.Begin(ctx))(t)
			a := ok(s.Malloc(ctx, 5, options))(t).Address
			check(t, s.WriteAt(ctx, []byte("wrong"), a))

			c.Clients.Stall(true)
			time.Sleep(message.ReservationTTL)
			wantExtents(c, "0")
			if taken := ok(c.Heap().Malloc(ctx, 5))(t).Address; taken != a {
				t.Fatalf("the next block is at %s, want %s", taken, a)
			}
			c.Clients.Stall(false)

			_, err := s.Commit(ctx)
			if err == nil || !strings.Contains(err.Error(), "has been released") || !s.Over() || ctx.Err() != nil {
				t.Errorf("Commit returned %v; over: %t; the context: %v", err, s.Over(), ctx.Err())
			}
			got := make([]byte, 5)
			check(t, c.Heap().ReadAt(ctx, got, a))
			if string(got) == "wrong" {
				t.Error("the commit has written to the other block")
			}
		})
	}
}

// The company may give the address of a lapsed reservation to the same transaction again.
func TestSessionRefusesAnAddressThatItHasHad(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		s := ok(c.Dial(0).Begin(ctx))(t)
		first := ok(s.Malloc(ctx, 5, client.MallocOptions{}))(t)
		c.Clients.Stall(true)
		time.Sleep(message.ReservationTTL)
		wantExtents(c, "0")
		c.Clients.Stall(false)

		second, err := s.Malloc(ctx, 5, client.MallocOptions{Name: "second"})
		if err == nil {
			_, err = s.Commit(ctx)
			t.Fatalf("the blocks are at %s and %s, and Commit returned %v", first.Address, second.Address, err)
		}
		expectRefusal(t, err, message.Aborted, "reservations have lapsed")
		check(t, s.Abort(ctx))
		wantExtents(c, "0")
	})
}

func TestSessionFreesItsOwnBlocks(t *testing.T) {
	for name, format := range map[string]int{"latest": message.LatestFormat, "previous": message.PreviousFormat} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			l := newShellLauncher(t, 1, testcluster.Companies(1), testcluster.Format(format))
			l.do("begin; m 8 as gone; w gone 1 x; f gone; m 8 as kept; w kept 4 kept; commit")
			l.do("begin; m 8; m 8 as aborted; abort")

			wantExtents(l.Cluster, "1")
			if got := l.do("r kept 4"); got != "kept\n" {
				t.Errorf("the block that was kept has %q", got)
			}
			if names := ok(l.conn.Names(t.Context()))(t); len(names) != 1 {
				t.Errorf("the names are %v", names)
			}
		})
	}
}

func TestSessionNamesItsBlocksAtTheCommit(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		conn := c.Dial(0)
		s := ok(conn.Begin(ctx))(t)
		ok(s.Malloc(ctx, 8, client.MallocOptions{Name: "first"}))(t)
		ok(s.Malloc(ctx, 8, client.MallocOptions{Name: "second"}))(t)
		_, err := s.Malloc(ctx, 8, client.MallocOptions{Name: "first"})
		wantCode(t, "the same name twice", err, message.Taken)

		theirs := ok(conn.MallocNamed(ctx, 8, "second"))(t)
		_, err = s.Commit(ctx)
		wantCode(t, "a commit after another client has taken the name", err, message.Aborted)
		wantExtents(c, "1")
		if names := ok(conn.Names(ctx))(t); len(names) != 1 || names[0].Address != theirs.Address {
			t.Errorf("the names are %v", names)
		}
	})
}

func TestShellBoundsItsReservedBlocks(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("m 16 as hole; m 16 as neighbor; f hole")
		for _, command := range []string{"w new+16 1 x", "w new+12 5 hello", "r new+16 1", "r new 17", "w _+16 1 x"} {
			if got := l.runScript("begin\nm 16 as new\n" + command + "\ncommit"); !strings.Contains(got, "the transaction was aborted") {
				t.Errorf("%s has not failed:\n%s", command, got)
			}
		}
	})
}

// Each name takes several round trips, so that all of them take far longer than the shell's timeout.
func TestShellCommitsManyNamedAllocations(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const names = 60
		c := startSlowCluster(t, 100*time.Millisecond)
		lines := []string{"begin"}
		for i := range names {
			lines = append(lines, fmt.Sprint("m 8 as block", i))
		}

		var said shellBuffer
		heap := c.Dial(0).Heap
		o := repl.Options{Heap: heap, Commands: append(lines, "commit"), In: strings.NewReader(""), Out: io.Discard, Err: &said}
		o.Begin = func(ctx context.Context) (repl.Transaction, error) { return heap.Begin(ctx) }
		if status := repl.Run(t.Context(), o); status != repl.ExitOK {
			t.Fatalf("the transaction failed, want it committed: %s", said.take())
		}
		ok(c.Heap().Named(t.Context(), fmt.Sprint("block", names-1)))(t)
	})
}
