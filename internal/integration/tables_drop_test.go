package integration_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func TestBulkDeletes(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	runPrefixTests(t, map[string]func(prefixFixture){"traffic": prefixFixture.traffic, "interrupted": prefixFixture.interruptedDrop,
		"changed part": prefixFixture.changedPart}, testcluster.Companies(2))
}

// imported creates a table with the keys a00000 to aN and b00000 to bN, each followed by suffix.
func (f prefixFixture) imported(name string, n int, suffix string) {
	f.table(name, "text", "int")
	file := []byte("key,value\n")
	for i := range n {
		file = fmt.Appendf(file, "a%05d%s,1\nb%05[1]d%[2]s,1\n", i, suffix)
	}
	_, err := f.h.ImportTable(f.ctx, name, strings.NewReader(string(file)), client.ImportOptions{})
	f.check(err)
}

// Counting, removing and dropping do not transfer the keys, and the last two report their progress.
func (f prefixFixture) traffic() {
	const n = 10000
	f.imported("big", n, "")
	var size, scans atomic.Int64
	h := f.api.Dial(0)
	h.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Company != 0 {
			if size.Add(int64(len(m.Data))); m.Op == message.SCAN {
				scans.Add(1)
			}
		}
	})
	var reports sync.Map
	ctx := wait.WithProgress(f.ctx, func(format string, args ...any) { reports.Store(fmt.Sprintf(format, args...), true) })
	if f.is(2 * n)(h.TableCount(ctx, "big", "")); scans.Load() == 0 || scans.Load() > 4 {
		f.Errorf("the count took %d scans, want two in each company", scans.Load())
	}
	f.is(n)(h.TableRemovePrefix(ctx, "big", "a"))
	f.is(n)(h.TableCount(ctx, "big", ""))
	if f.check(h.DropTable(ctx, "big")); size.Load() > n {
		f.Errorf("%d bytes were transferred for %d keys", size.Load(), 2*n)
	}
	for _, want := range []string{"10000 keys removed", "10000 of 10000 keys deleted"} {
		if _, ok := reports.Load(want); !ok {
			f.Errorf("no report says %q", want)
		}
	}
}

// If a client dies between two steps, the table refuses changes until another client finishes the drop, which frees all its space.
func (f prefixFixture) interruptedDrop() {
	f.imported("big", 2500, strings.Repeat("k", 1000)) // more than one step in each company
	dying, die := context.WithCancel(f.ctx)
	defer die()
	if err := f.api.Dial(0).DropTable(wait.WithProgress(dying, func(string, ...any) { die() }), "big"); err == nil || !strings.Contains(err.Error(), "repeat the request") {
		f.Fatalf("the interrupted drop: %v", err)
	}
	if n, err := f.h.TableCount(f.ctx, "big", ""); message.CodeOf(err) != message.Missing {
		f.Errorf("a count during the drop: %d, %v", n, err)
	}
	if _, err := f.h.TablePut(f.ctx, "big", "a", []byte("1"), client.AnyVersion); message.CodeOf(err) != message.Missing {
		f.Errorf("a put during the drop: %v", err)
	}
	f.check(f.h.DropTable(f.ctx, "big"))
	f.api.Wait("the space to be freed", func() bool {
		all, err := f.h.Companies(f.ctx)
		for _, c := range all {
			if c.ID != 0 && c.Used > 0 {
				return false
			}
		}
		return err == nil
	})
}

// A key changes after its part was tallied, so its company refuses to delete the part, and the client lists it.
func (f prefixFixture) changedPart() {
	const n = 100
	f.imported("big", n, "")
	var conflicts atomic.Int64
	var changed atomic.Bool
	written := make(chan struct{})
	h := f.api.Dial(0)
	h.SetTrace(func(e client.Event) {
		switch m := e.Message; {
		case m == nil:
		case m.Status == message.Conflict:
			conflicts.Add(1)
		case m.Op == message.CHANGE && changed.CompareAndSwap(false, true):
			defer close(written)
			if _, err := f.h.TablePut(f.ctx, "big", "a00007", []byte("2"), client.AnyVersion); err != nil {
				f.Error(err)
			}
		case m.Op == message.CHANGE:
			<-written
		}
	})
	if f.is(n)(h.TableRemovePrefix(f.ctx, "big", "a")); conflicts.Load() == 0 {
		f.Error("no company has refused its part")
	}
	f.is(n)(f.h.TableCount(f.ctx, "big", ""))
}
