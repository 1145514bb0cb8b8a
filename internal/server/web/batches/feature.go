package batches

import (
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
)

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
