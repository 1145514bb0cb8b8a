package keyed

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

const (
	// maxListingBytes bounds the memory of one listing (REPL6).
	maxListingBytes = 256 << 20
	// rowOverhead estimates the memory of a listed row, without its key and value.
	rowOverhead = 256
)

// Pages is a listing of keys or documents that the cluster returns in pages.
type Pages[Row any] struct {
	// Read returns at most limit rows, starting at from. next is where the following page starts, or "" after the last one.
	Read func(ctx context.Context, from string, limit int) (rows []Row, next string, err error)
	// Bytes returns the size of a row's key and value.
	Bytes func(Row) int
}

// Collect reads count rows, starting at from. It returns fewer if there are no more, or if they would take too much memory. The
// caller must pass the result to StoppedShort.
func (p Pages[Row]) Collect(c *repl.Call, from string, count int) (all []Row, next string, err error) {
	size := 0
	for next = from; ; {
		var rows []Row
		ctx, cancel := c.RequestContext()
		rows, next, err = p.Read(ctx, next, min(count-len(all), client.MaxTableList))
		cancel()
		if err != nil {
			return nil, "", err
		}

		all = append(all, rows...)
		for _, row := range rows {
			size += rowOverhead + p.Bytes(row)
		}
		if next == "" || len(all) >= count || size >= maxListingBytes {
			return all, next, nil
		}
	}
}

// StoppedShort returns the failure of a listing that has fewer rows than count although more follow, and otherwise nil.
func StoppedShort(listed, count int, next string) *message.Error {
	if next == "" || listed >= count {
		return nil
	}
	return message.Errorf(message.OutOfBounds, "only %d of %d rows are shown, because a listing is limited to %s; continue it, or use an export",
		listed, count, message.SizeText(maxListingBytes))
}
