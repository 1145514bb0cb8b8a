package integration_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/jobs"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// steppedChange is a change that takes several messages, on objects of its own.
type steppedChange struct {
	apply   func(context.Context, *client.Heap) error
	visible func() bool // whether any part of it has taken effect
}

// prepareChange creates the objects of a steppedChange, under a new name.
type prepareChange func(t *testing.T, h *client.Heap, name string) steppedChange

// A change may be interrupted between any two of its messages. The error of the later one must not deny what the earlier one did.
func TestInterruptedChangesDoNotDenyTheirEffects(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, test := range []struct {
		name    string
		prepare prepareChange
		keyed   bool
	}{
		{"write in pieces", prepareLargeWrite, false},
		{"free a spanning allocation", prepareSpanningFree, false},
		{"remove by prefix", preparePrefixRemoval, false},
		{"remove by prefix with a key", preparePrefixRemoval, true},
		{"create a table", prepareNewTable, false},
		{"create a table with a key", prepareNewTable, true},
		{"import with a key", prepareImport, true},
		{"load a file", prepareFileLoad, false},
		{"load a file with a key", prepareFileLoad, true},
		{"remove a file", prepareFileRemoval, false},
		{"remove a file with a key", prepareFileRemoval, true},
		{"acquire a lock with a key", prepareAcquisition, true},
	} {
		testcluster.Subtest(t, test.name, func(t *testing.T) {
			smallPages := func(s *message.Settings) { s.Thresholds.PageKeys = 3 }
			c := testcluster.New(t, 1, testcluster.Companies(2), smallPages)
			interruptEverywhere(t, c, test.prepare, test.keyed)
		})
	}
}

// interruptEverywhere lets a change time out at its first message, then at its second, and so on until it succeeds.
func interruptEverywhere(t *testing.T, c *testcluster.Cluster, prepare prepareChange, keyed bool) {
	const mostMessages = 100
	observer, interrupted := c.Dial(0), c.Dial(0)
	for n := range int64(mostMessages) {
		change := prepare(t, observer.Heap, fmt.Sprint("object", n))
		err := applyUntilMessage(t.Context(), interrupted.Heap, change, keyed, n+1)
		if err == nil {
			return
		}

		time.Sleep(100 * time.Millisecond) // for messages in flight
		visible := change.visible()
		if visible && workload.DeniesEffect(err) {
			t.Errorf("interrupted at message %d, the change took effect and failed with %q, want an error that admits it", n+1, err)
		}
	}
	t.Errorf("the change failed even with %d messages, want it to succeed", mostMessages)
}

// applyUntilMessage makes a change whose deadline passes while it sends or receives its message number n.
func applyUntilMessage(ctx context.Context, h *client.Heap, change steppedChange, keyed bool, n int64) error {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()

	var messages atomic.Int64
	h.SetTrace(func(e client.Event) {
		if e.Message != nil && messages.Add(1) == n {
			<-ctx.Done()
		}
	})
	defer h.SetTrace(nil)

	if keyed {
		return change.apply(ctx, h.Idempotent(message.ClientID([]byte(rand.Text()))))
	}
	return change.apply(ctx, h)
}

func textTable(name, keys string) message.Table {
	return message.Table{Name: name, Key: keys, Types: []json.RawMessage{message.JSON("text")}}
}

func createTable(t *testing.T, h *client.Heap, table message.Table) {
	_, err := h.MakeTable(t.Context(), table)
	check(t, err)
}

func countKeys(t *testing.T, h *client.Heap, table string) uint64 {
	return testcluster.Must[uint64](t)(h.TableCount(t.Context(), table, ""))
}

// prepareLargeWrite writes across the boundary of two companies, which takes one message after another.
func prepareLargeWrite(t *testing.T, h *client.Heap, _ string) steppedChange {
	x := allocateSpanning(t, h)
	at := x.Address + message.Addr(x.Blocks[0].Size) - 4
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			_, err := h.WriteAt(ctx, []byte("12345678"), at)
			return err
		},
		visible: func() bool {
			got := make([]byte, 8)
			check(t, h.ReadAt(t.Context(), got, at))
			check(t, h.Free(t.Context(), x.Address))
			return !bytes.Equal(got, make([]byte, 8))
		},
	}
}

func allocateSpanning(t *testing.T, h *client.Heap) message.Allocation {
	d := testcluster.Must[*message.Directory](t)(h.Directory(t.Context()))
	return testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), d.Companies[1].Capacity+1<<20))
}

func prepareSpanningFree(t *testing.T, h *client.Heap, _ string) steppedChange {
	x := allocateSpanning(t, h)
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error { return h.Free(ctx, x.Address) },
		visible: func() bool {
			freed := h.ReadAt(t.Context(), make([]byte, 1), x.Address) != nil
			_ = h.Free(t.Context(), x.Address) // makes room for the next one, unless it is free already
			time.Sleep(10 * time.Second)       // the leader releases the other part
			return freed
		},
	}
}

func preparePrefixRemoval(t *testing.T, h *client.Heap, name string) steppedChange {
	const keys = 8
	createTable(t, h, textTable(name, "text"))
	for i := range keys {
		_, err := h.TablePut(t.Context(), name, fmt.Sprint("k", i), []byte(`"v"`), client.AnyVersion)
		check(t, err)
	}
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			_, err := h.TableRemovePrefix(ctx, name, "k")
			return err
		},
		visible: func() bool { return countKeys(t, h, name) < keys },
	}
}

func prepareNewTable(t *testing.T, h *client.Heap, name string) steppedChange {
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			_, err := h.MakeTable(ctx, textTable(name, "text"))
			return err
		},
		visible: func() bool {
			return testcluster.Must[*message.Directory](t)(h.Decided(t.Context())).Table(name) != nil
		},
	}
}

func prepareImport(t *testing.T, h *client.Heap, name string) steppedChange {
	createTable(t, h, textTable(name, "text"))
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			_, err := h.ImportTable(ctx, name, strings.NewReader("key,value\na,x\n"), client.ImportOptions{})
			return err
		},
		visible: func() bool { return countKeys(t, h, name) > 0 },
	}
}

func prepareFileLoad(t *testing.T, h *client.Heap, name string) steppedChange {
	createTable(t, h, message.Table{Name: name, Key: "content", Types: []json.RawMessage{message.JSON("bytes")}})
	file := slices.Repeat([]byte("x"), message.MaxData+1)
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			_, err := h.TableLoad(ctx, name, "", bytes.NewReader(file), client.AnyVersion)
			return err
		},
		visible: func() bool {
			stored := countKeys(t, h, name) > 0
			check(t, h.DropTable(t.Context(), name))
			return stored
		},
	}
}

// prepareFileRemoval removes a value whose chunks are deleted after its key.
func prepareFileRemoval(t *testing.T, h *client.Heap, name string) steppedChange {
	createTable(t, h, message.Table{Name: name, Key: "content", Types: []json.RawMessage{message.JSON("bytes")}})
	file := slices.Repeat([]byte("x"), message.MaxData+1)
	row, err := h.TableLoad(t.Context(), name, "", bytes.NewReader(file), client.AnyVersion)
	check(t, err)
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			return h.TableRemove(ctx, name, row.Key, client.AnyVersion)
		},
		visible: func() bool {
			removed := countKeys(t, h, name) == 0
			check(t, h.DropTable(t.Context(), name))
			return removed
		},
	}
}

func prepareAcquisition(t *testing.T, h *client.Heap, name string) steppedChange {
	return steppedChange{
		apply: func(ctx context.Context, h *client.Heap) error {
			_, err := h.AcquireLock(ctx, name, client.LockOptions{Wait: client.NoWait})
			return err
		},
		visible: func() bool {
			_, err := h.GetLock(t.Context(), name)
			return err == nil
		},
	}
}

// Likewise, a module that the cached directory lacks may have been added since.
func TestCachedDirectoryDoesNotDenyAJob(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		conn := c.Dial(0)
		c.Host(0).Stall(true)
		defer c.Host(0).Stall(false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()

		_, err := jobs.Find(ctx, conn.JobClient, "new")
		if message.CodeOf(err) != message.Timeout {
			t.Errorf("Find = %v, want a timeout", err)
		}
	})
}

// The first attempt is applied, and a snapshot keeps it. The restore then stops the retry, which must not speak for both.
func TestRetryAfterARestoreDoesNotDenyTheFirstAttempt(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		conn, operator := c.Dial(0), c.Dial(0)
		_, err := operator.MallocNamed(t.Context(), 8, "counter")
		check(t, err)
		ctx := client.WithRestoreFence(t.Context())
		counter := testcluster.Must[message.Addr](t)(conn.Named(ctx, "counter"))

		// The client loses the reply, and sends its retry only after the restore.
		var attempts atomic.Int64
		conn.SetTrace(func(e client.Event) {
			if e.Message == nil || e.Message.Op != message.ADD {
				return
			}
			switch attempts.Add(1) {
			case 1:
				c.Nodes[0].SetFaults(faults.View{DropReplies: 1})
			case 2:
				c.Nodes[0].SetFaults(faults.View{})
				saved, err := operator.Snap(t.Context(), "")
				check(t, err)
				_, err = operator.Restore(t.Context(), saved.ID)
				check(t, err)
			}
		})
		_, err = conn.FetchAdd(ctx, counter, 1)

		sum := testcluster.Must[uint64](t)(operator.FetchAdd(t.Context(), counter, 0))
		if sum != 1 || err == nil || workload.DeniesEffect(err) {
			t.Errorf("FetchAdd failed with %v and left %d, want an unknown outcome and 1", err, sum)
		}
	})
}
