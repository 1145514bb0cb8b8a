//go:build long

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"dmalloc/client/mem"
	"dmalloc/message"
)

// counterVariable makes the test program a user of package mem.
const counterVariable = "DMALLOC_TEST_COUNTER"

func init() {
	roles[counterVariable] = func(name string) int {
		if err := countShared(context.Background(), name); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return 0
	}
}

// Go programs with and without userfaultfd follow a pointer that a C program has stored, and count there.
func TestSharedMemoryFromGo(t *testing.T) {
	h := host(t, "-n", "3")
	self, err := os.Executable()
	h.check(err)
	c := h.hand(0, "hand", "go")
	target := fmt.Sprint(uint64(h.memory("go", func(message.Mapped) bool { return true }).Address) + 4096)
	c.want("store 0 "+target, target)
	touching := h.begin(1, "env", counterVariable+"=go", binary, "run", self)
	copying := h.begin(2, "env", counterVariable+"=go", compiled(t, "confined"), self)
	touching.says("<nil>")
	copying.says("shared memory cannot be paged in on demand:")
	c.want("store 8 1", "1")
	c.want("wake 8 1", "0")
	touching.finishes()
	copying.finishes()
	c.want("load 4096", "800")
}

type counterHead struct {
	Hits  mem.Ptr[atomic.Uint64]
	Start uint32
}

func countShared(ctx context.Context, name string) error {
	r, err := mem.Open(ctx, name, 0)
	if err != nil {
		return err
	}
	fmt.Println(r.Explicit())
	head, err := mem.At[counterHead](r, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(r.Wait(ctx, 8, 0), head.Acquire(ctx, mem.Read)); err != nil {
		return err
	}
	hits := head.Get().Hits
	_ = head.Release(ctx) // nothing was to be stored
	var all sync.WaitGroup
	errs := make([]error, 4)
	for i := range errs {
		all.Go(func() {
			for n := 0; n < 100; {
				if errs[i] = hits.Acquire(ctx, mem.Write); errs[i] != nil {
					return
				}
				if hits.Get().Add(1); hits.Release(ctx) == nil {
					n++
				}
			}
		})
	}
	all.Wait()
	fmt.Println("done")
	return errors.Join(append(errs, hits.Sync(ctx), r.Wake(ctx, 8, 1), r.Accept(ctx), r.Fence(ctx), r.Close())...)
}
