package matrix

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/client/tables"
)

const sparseTable = "sparse"

// whileCompacting leaves gaps between the workloads' values, which only compaction can close, and performs an operation.
func (r *run) whileCompacting(perform func(*run)) {
	var puts []tables.Put
	rows, size := 900, 1000
	if r.cfg.Operation.drawn { // a sequence may have tiny thresholds, with which many rows would take too long
		rows, size = 90, 10000
	}
	// A key begins with "true" or "false", and its value is a JSON string of size bytes. The four of five keys that begin with
	// "false" are removed below.
	for i := range rows {
		puts = append(puts, tables.Put{Key: fmt.Sprint(i%5 == 0, i), Value: fmt.Appendf(nil, `"x%0*d"`, size-1, i)})
	}
	r.operate("fill a table, and remove most of it", func(ctx context.Context) error {
		// The import only serves to create the table.
		csv := strings.NewReader("key,value\na,x\n")
		_, createErr := r.admin.ImportTable(ctx, sparseTable, csv, client.ImportOptions{Create: true})
		_, fillErr := r.admin.TablePutBatch(ctx, sparseTable, puts)
		_, removeErr := r.admin.TableRemovePrefix(ctx, sparseTable, "false")
		return errors.Join(createErr, fillErr, removeErr)
	})

	perform(r)
	r.await("wait for compaction", func(ctx context.Context) error {
		all, err := r.admin.Companies(ctx)
		for _, c := range all {
			compacted := c.Leader != nil && c.Used <= c.Stored*5/4+64<<10 // allows an overhead of 25% plus 64 KiB
			if c.ID != 0 && !compacted {
				return fmt.Errorf("company %s uses %d bytes to store %d", c.ID, c.Used, c.Stored)
			}
		}
		return err
	})
}
