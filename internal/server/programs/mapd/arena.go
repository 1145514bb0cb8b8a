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
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// reclaimTime is how long an allocation waits for the space of unlinked memories.
const reclaimTime = 8 * time.Second

// stuck lists the unlinked memories that an allocation has waited for in vain, usually because they wait for a failed machine.
var stuck atomic.Pointer[[]message.Mapped]

// reclaiming repeats an allocation that finds no space, for as long as unlinked memories without programs have yet to be freed.
func reclaiming(ctx context.Context, h *client.Heap, allocate func() error) error {
	end := time.Now().Add(reclaimTime)
	retry := true
	for {
		err := allocate()
		if !retry || message.CodeOf(err) != message.OutOfMemory {
			return err
		}

		unfreed, _ := h.Maps(ctx) // without a list, the next attempt is the last
		unfreed = slices.DeleteFunc(unfreed, func(x message.Mapped) bool {
			return x.Unlinked == "" || len(x.Programs) > 0
		})
		if time.Now().After(end) {
			stuck.Store(&unfreed)
		}

		// Wait only for memories that no allocation has given up on.
		knownStuck := cmp.Or(stuck.Load(), new([]message.Mapped))
		retry = slices.ContainsFunc(unfreed, func(x message.Mapped) bool {
			same := func(y message.Mapped) bool { return y.Address == x.Address && y.Unlinked == x.Unlinked }
			return !slices.ContainsFunc(*knownStuck, same)
		})
		if retry && !wait.Sleep(ctx, tickInterval/2) {
			return err
		}
	}
}

// newArena answers NewArena. It creates an arena (the part of a job's heap that one company stores) and opens it for the program.
func (g *programConn) newArena(
	ctx context.Context, h *client.Heap, index uint64, protect bool,
) (a ctlsock.Message, err error) {
	d, err := h.Directory(ctx)
	if err == nil {
		err = needsFiles(ctx, h, d)
	}
	if err != nil {
		return a, err
	}

	companies := d.Companies[1:] // without the directory
	c := companies[index%uint64(len(companies))]
	mode := uint32(0o600)
	file := message.FileChange{Mode: &mode, Reserve: c.Capacity}
	if protect {
		file.UID = &g.uid
	}

	var x *message.Mapping
	err = reclaiming(ctx, h, func() (err error) {
		file.Request = rand.Uint64()
		inCompany := &message.Mapping{Address: c.Base + pageSize}
		x, err = h.MapStep(ctx, inCompany, message.MapCreate, message.MapStep{Member: g.w.self, File: &file})
		return err
	})
	if err != nil {
		return a, err
	}

	// Unlink the arena even if it could not be opened, so that it is freed once no program uses it.
	a, _, err = g.attach(ctx, h, memoryRecord{Address: x.Address, Token: x.Token}, 0)
	_, unlinkErr := h.MapStep(ctx, x, message.MapUnlink, message.MapStep{By: message.ArenaPrefix + g.String()})
	if err == nil {
		err = unlinkErr
	}

	maxSize := min(c.Capacity, uint64(c.Limit-x.Address))
	a.Args[4] = maxSize
	a.Args[5] = uint64(len(companies))
	if protect && d.Format() >= message.CallerFormat { // before that, a leader may run a program that ignores the owner
		a.Data = []byte{1}
	}
	return a, err
}
