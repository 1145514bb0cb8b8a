package client

import (
	"context"

	"dmalloc/client/batches"
	"dmalloc/client/tables"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// The types of batches: see package [batches] and [tables.TableClient.TablePutBatch].
type (
	Range      = batches.Range
	BatchError = batches.Error
	Put        = tables.Put
)

// ErrorAt returns the error of element i of a batch that returned err, or nil if that element succeeded.
func ErrorAt(err error, i int) error { return batches.ErrorAt(err, i) }

// These methods make caller a batches.Backend. Took and Gave update the estimate of a company's free space, after an allocation
// and after a free.

func (c caller) PlaceOf(a message.Addr) (span.Place, error)  { return c.h.locate(a) }
func (c caller) Took(company message.CompanyID, size uint64) { c.h.noteAllocated(company, size) }
func (c caller) Gave(company message.CompanyID, size uint64) { c.h.noteFreed(company, size) }

func (c caller) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return c.h.Malloc(ctx, size)
}

func (c caller) WriteAt(ctx context.Context, p []byte, a message.Addr) error {
	_, err := c.h.Write(ctx, p, a)
	return err
}

func (c caller) Roomiest(size uint64, except map[message.CompanyID]bool) (message.CompanyID, bool) {
	return c.h.chooseCompany(packing.ByHosts, size, except)
}

// Allocate sends a batch of allocations to a company. size is the sum of their sizes.
func (c caller) Allocate(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	var size uint64
	var x message.Element
	for all := m.Elements(); all.Next(&x); {
		size += x.Size
	}
	a, err := c.h.sendReferable(ctx, company, m, size, c.h.sendAllocation)
	if err == nil {
		// The caller has yet to subtract the allocated bytes from the estimate, by calling Took.
		c.h.noteReply(ctx, company, a, a.Size)
	}
	return a, err
}
