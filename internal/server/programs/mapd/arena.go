//go:build linux

package mapd

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/client/mapped"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// An unlinked memory is freed only once its last member has left, which takes a moment after its last program has exited. An
// allocation that fails for lack of space therefore waits for such memories, and tries again.

// reclaimTime is how long an allocation waits for the space of unlinked memories.
const reclaimTime = 8 * time.Second

// stuck lists the unlinked memories that were still not freed after reclaimTime, usually because one of their members is on a
// failed machine. Later allocations do not wait for these.
var stuck atomic.Pointer[[]message.Mapped]

// reclaiming calls allocate. While that fails with OutOfMemory and some unlinked memory is about to be freed, it waits and
// retries.
func reclaiming(ctx context.Context, h *client.Heap, allocate func() error) error {
	end := time.Now().Add(reclaimTime)
	retry := true
	for {
		err := allocate()
		if !retry || message.CodeOf(err) != message.OutOfMemory {
			return err
		}

		// Find the memories that are unlinked and that no program uses.
		unfreed, _ := h.Maps(ctx) // without a list, the next attempt is the last
		unfreed = slices.DeleteFunc(unfreed, func(x message.Mapped) bool {
			return x.Unlinked == "" || len(x.Programs) > 0 // Unlinked says who has unlinked it, and is empty if nobody has
		})
		if time.Now().After(end) {
			stuck.Store(&unfreed) // give up on these
		}

		// Wait only for memories that no allocation has given up on.
		knownStuck := cmp.Or(stuck.Load(), new([]message.Mapped)) // an empty list if none was stored yet
		retry = slices.ContainsFunc(unfreed, func(x message.Mapped) bool {
			same := func(y message.Mapped) bool { return y.Address == x.Address && y.Unlinked == x.Unlinked }
			return !slices.ContainsFunc(*knownStuck, same)
		})
		if retry && !wait.Sleep(ctx, tickInterval/2) {
			return err
		}
	}
}

// newArena answers NewArena. It creates an arena (the part of a parallel program's heap that one company stores) and opens it
// for the program. index selects the company. With the flag Protected, the program's Unix user becomes the arena's owner, which
// keeps other users out. job becomes Mapping.Job.
func (g *programConn) newArena(
	ctx context.Context,
	h *client.Heap,
	index, flags, job uint64,
) (a ctlsock.Message, err error) {
	protect := flags&ctlsock.Protected != 0
	sparse := flags&ctlsock.Sparse != 0

	d, err := h.Directory(ctx)
	if err != nil {
		return a, err
	}

	companies := d.Companies[1:] // without the directory
	c := companies[index%uint64(len(companies))]
	// Create the arena as an empty POSIX object that may grow to the company's capacity.
	mode := uint32(0o600)
	file := message.FileChange{Mode: &mode, Reserve: c.Capacity, Job: job}
	if protect {
		file.UID = &g.uid
	}
	if sparse {
		file.Span = message.SparseSize
	}

	var x *message.Mapping
	err = reclaiming(ctx, h, func() (err error) {
		file.Request = rand.Uint64()                              // an idempotency key, which must be new for each attempt
		inCompany := &message.Mapping{Address: c.Base + pageSize} // any address in the company, to route the request there
		x, err = mapped.MapStep(ctx, h.MapClient, inCompany, message.MapCreate, message.MapStep{Member: g.w.self, File: &file})
		return err
	})
	if err != nil {
		return a, err
	}

	// Unlink the arena even if it could not be opened, so that it is freed once no program uses it.
	const noFlags = 0
	a, _, err = g.attach(ctx, h, memoryRecord{Address: x.Address, Token: x.Token}, noFlags)
	_, unlinkErr := mapped.MapStep(ctx, h.MapClient, x, message.MapUnlink, message.MapStep{By: message.ArenaPrefix + g.String()})
	if err == nil {
		err = unlinkErr
	}

	// attach has filled in the first four results. Add the arena's maximum size, and the number of companies.
	maxSize := min(c.Capacity, uint64(c.Limit-x.Address))
	if sparse {
		maxSize = file.Span
	}
	a.Args[4] = maxSize
	a.Args[5] = uint64(len(companies))
	if protect {
		a.Data = append(a.Data, ctlsock.HasProtection, ctlsock.HasSparse)
	}
	return a, err
}
