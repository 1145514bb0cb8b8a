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
	for end, more := time.Now().Add(reclaimTime), true; ; {
		err := allocate()
		if !more || message.CodeOf(err) != message.OutOfMemory {
			return err
		}
		all, _ := h.Maps(ctx) // without a list, the next attempt is the last
		all = slices.DeleteFunc(all, func(x message.Mapped) bool { return x.Unlinked == "" || len(x.Programs) > 0 })
		if time.Now().After(end) {
			stuck.Store(&all)
		}
		old := cmp.Or(stuck.Load(), new([]message.Mapped))
		more = slices.ContainsFunc(all, func(x message.Mapped) bool {
			return !slices.ContainsFunc(*old, func(y message.Mapped) bool { return y.Address == x.Address && y.Unlinked == x.Unlinked })
		})
		if more && !wait.Sleep(ctx, tickInterval/2) {
			return err
		}
	}
}

// newArena answers NewArena.
func (g *programConn) newArena(ctx context.Context, h *client.Heap, index uint64, protect bool) (a ctlsock.Message, err error) {
	d, err := h.Directory(ctx)
	if err == nil {
		err = needsFiles(ctx, h, d)
	}
	if err != nil {
		return a, err
	}
	companies := d.Companies[1:]
	c, mode := companies[index%uint64(len(companies))], uint32(0o600)
	file := message.FileChange{Mode: &mode, Reserve: c.Capacity}
	if protect {
		file.UID = &g.uid
	}

	var x *message.Mapping
	if err := reclaiming(ctx, h, func() (err error) {
		file.Request = rand.Uint64()
		x, err = h.MapStep(ctx, &message.Mapping{Address: c.Base + pageSize}, message.MapCreate, message.MapStep{Member: g.w.self, File: &file})
		return err
	}); err != nil {
		return a, err
	}
	a, _, err = g.attach(ctx, h, memoryRecord{Address: x.Address, Token: x.Token}, 0)
	if _, failed := h.MapStep(ctx, x, message.MapUnlink, message.MapStep{By: message.ArenaPrefix + g.String()}); err == nil {
		err = failed
	}
	a.Args[4], a.Args[5] = min(c.Capacity, uint64(c.Limit-x.Address)), uint64(len(companies))
	if protect && d.Format() >= message.CallerFormat { // before that, a leader may run a program that ignores the owner
		a.Data = []byte{1}
	}
	return a, err
}
