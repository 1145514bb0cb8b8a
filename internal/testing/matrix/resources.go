package matrix

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client/batches"
	"dmalloc/client/tables"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

const fillerTable = "filler"

// changeMemory restarts the nodes with more or less memory than they have.
func changeMemory(r *run) {
	r.Memory = uint64(48+r.dice.IntN(80)) << 20 // the --memory of the nodes that start from now on
	if r.dice.IntN(2) == 0 {                    // in half of the runs, shrink the memory while one large block is allocated
		r.Memory = 40 << 20
		var block message.Allocation
		r.await("allocate more than a third of the new memory", func(ctx context.Context) (err error) {
			block, err = r.admin.Malloc(ctx, 14<<20)
			return err
		})
		defer r.free(block.Address)
	}

	r.note("the nodes get --memory %s", message.FormatSize(r.Memory))
	rollingRestart(r)
	r.await("wait for the new capacity", func(ctx context.Context) error {
		report, err := r.admin.Status(ctx)
		if c := report.Cluster; err == nil && (c.Memory != r.Memory || c.MaxMemory != 0) { // MaxMemory is 0 if all nodes are equal
			err = errors.New("some nodes still have their old memory")
		}
		return err
	})
}

func nearlyFullDisk(r *run) {
	endFill := r.load.MayFill()
	defer endFill()
	id := r.running()[0]
	r.fault("the disk of node %s is nearly full", id)
	r.LowDisks.Store(id, true)
	r.pass(2 * time.Second)
	r.endure() // keeps the fault for a while longer, and may check the views
	r.LowDisks.Delete(id)
	r.awaitHealth()
	r.pass(time.Second) // the leaders raise the capacities
}

// smallMachine lowers the RAM that the nodes share until it holds only a part of their --memory, and then fills the heap.
func smallMachine(r *run) {
	const noticed = 8 * time.Second // until the nodes have measured the RAM, and the leaders have changed the capacities
	endFill := r.load.MayFill()
	defer endFill()

	ram := uint64(len(r.Nodes)) * 128 << 20
	r.fault("the nodes share %s of RAM", message.FormatSize(ram))
	r.RAM.Store(ram)
	r.pass(noticed)
	fullHeap(r)
	r.RAM.Store(0)
	r.pass(noticed)
}

// fullHeap allocates all memory, with or without idempotency keys, and frees it after a while.
func fullHeap(r *run) {
	endFill := r.load.MayFill()
	defer endFill()
	resume := func() {}
	// Sometimes wait until the workloads' expiring objects are gone, so that their space is taken too.
	if r.dice.IntN(2) == 0 {
		resume = r.load.Pause()
		time.Sleep(2 * time.Second)
	}

	// Allocate blocks of each size until none fits, and then go on with a smaller size.
	var blocks []message.Addr
	keyed := r.dice.IntN(2) == 0
	for size := uint64(4 << 20); size >= 16; size /= 8 {
		for full := false; !full; {
			h := r.admin.Heap
			if keyed {
				h = h.Idempotent(message.ClientID([]byte(rand.Text())))
			}
			r.await("fill the heap", func(ctx context.Context) error {
				a, err := h.Malloc(ctx, size)
				full = message.CodeOf(err) == message.OutOfMemory
				if full {
					return nil
				}
				if err == nil {
					blocks = append(blocks, a.Address)
				}
				return err
			})
		}
	}
	r.fillTables()
	defer r.await("drop the table", func(ctx context.Context) error {
		return unlessMissing(r.admin.DropTable(ctx, fillerTable))
	})
	resume()

	r.fault("the heap is full")
	r.pass(time.Second + r.lasts())
	r.note("free the heap")
	for _, a := range blocks {
		r.free(a)
	}
}

// fillTables fills the space that a full heap still has for the values of tables. It puts ever smaller values until none fits.
func (r *run) fillTables() {
	for i, size := 0, 8<<10; size >= 16; i++ {
		var puts []tables.Put
		for j := range 16 {
			value := message.JSON(strings.Repeat("x", size))
			puts = append(puts, tables.Put{Key: fmt.Sprint("filler", i, "-", j), Value: value})
		}
		r.await("fill a table", func(ctx context.Context) error {
			table := message.Table{Name: fillerTable, Key: "text", Types: []json.RawMessage{message.JSON("text")}}
			_, err := r.admin.MakeTable(ctx, table)
			if err != nil {
				return err
			}
			_, err = r.admin.TablePutBatch(ctx, fillerTable, puts)
			batch, isBatch := errors.AsType[*batches.Error](err)
			storedSome := err == nil || (isBatch && slices.Contains(batch.Errors, nil))
			if !storedSome {
				size /= 8
			}
			return nil
		})
	}
}

func (r *run) free(a message.Addr) {
	r.await("free "+a.String(), func(ctx context.Context) error { return r.admin.Free(ctx, a) })
}

// emptyHeap removes everything. What the companies still count afterwards has leaked.
func (r *run) emptyHeap() {
	r.operate("remove the workloads' objects", r.load.Remove)
	// Only the archive, which was allocated before the workloads started, may remain.
	if err := r.load.AwaitEmpty(r.ctx, []message.Allocation{{Address: r.archive.address}}); err != nil {
		r.fail(history.Defect, "%v", err)
	}

	r.await("empty the heap", func(ctx context.Context) error {
		err := unlessMissing(r.admin.DropTable(ctx, sparseTable))
		left, listErr := r.admin.Table(ctx, 0, 1000) // the remaining allocations: the archive, and those of abandoned requests
		for _, a := range left {
			err = errors.Join(err, r.admin.Free(ctx, a.Address))
		}

		all, companiesErr := r.admin.Companies(ctx)
		for _, c := range all {
			hasData := c.Allocations > 0 || c.InTables > 0
			leaked := c.Used > 0 && r.Settings.Runs == 0 // preallocated runs count as used
			if c.ID != 0 && (hasData || leaked) {
				err = errors.Join(err, fmt.Errorf("company %s is not empty: %+v", c.ID, c))
			}
		}
		return errors.Join(err, listErr, companiesErr)
	})
}
