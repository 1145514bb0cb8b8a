package batches

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Heap is what these routes need of the node's client. If only some elements fail, the error is a *client.BatchError.
type Heap interface {
	MallocHandles(ctx context.Context, sizes []uint64) ([]message.Handle, error)
	FreeBatch(ctx context.Context, addresses []message.Addr) error
	WriteBatch(ctx context.Context, writes []client.Range) error
	ReadBatchTogether(ctx context.Context, reads []client.Range) error
	TablePutBatch(ctx context.Context, table string, puts []client.Put) ([]client.TableRow, error)
	// TableGetBatchUpTo fails with tables.ErrBatchTooLarge if the values total more than limit bytes.
	TableGetBatchUpTo(ctx context.Context, table string, keys []string, limit int) ([]client.TableRow, error)
}

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: batchRoutes(),
		TypeNames: map[string]string{
			"batches.batchResponse[dmalloc/internal/server/web/batches.mallocElement]": "MallocBatchResult",
			"batches.batchResponse[dmalloc/internal/server/web/batches.elementResult]": "BatchResult",
			"batches.batchResponse[dmalloc/internal/server/web/batches.readElement]":   "ReadBatchResult",
			"batches.batchResponse[dmalloc/internal/server/web/batches.putElement]":    "PutBatchResult",
			"batches.batchResponse[dmalloc/internal/server/web/batches.getElement]":    "GetBatchResult",
			"batches.elementError":  "BatchElementError",
			"batches.elementResult": "BatchElementResult",
			"batches.mallocElement": "MallocElementResult",
			"batches.readElement":   "ReadElementResult",
			"batches.putElement":    "PutElementResult",
			"batches.getElement":    "GetElementResult",
		},
		Properties: map[string]jsonschema.Schema{
			"PutElement.value":       jsonschema.Ref("JSONValue"),
			"GetElementResult.value": jsonschema.Ref("JSONValue"),
		},
	}
}
