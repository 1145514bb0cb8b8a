package receipts

import (
	"context"
	"net/http"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: receiptRoutes(),
		PathParams: map[string]web.PathParam{
			"{receipt}": {
				Schema: jsonschema.Schema{"type": "string", "pattern": "^[0-9]+-[0-9]+-[0-9]+$"},
				About:  "the value of the Receipt header in the response to a change, such as 1-0-17",
			},
		},
	}
}

func receiptRoutes() []web.Route {
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/receipts/{receipt}",
			Name:   "receipt",
			About: "get the receipt for a change as a c2sp.org/tlog-proof file, which `dmalloc verify` can check offline. " +
				"To obtain a receipt id, send the change with the header Receipt: " +
				"yes and read the Receipt header of the response",
			Scope:       web.ScopeFull,
			Role:        message.ReadOnly,
			Status:      http.StatusOK,
			ContentType: "text/plain; charset=utf-8",
			Codes:       []message.Code{message.Missing},
			Handler:     web.Handle(decodeReceiptID, getReceipt),
		},
		{
			Method:      "GET",
			Path:        "/v1/keys",
			Name:        "keys",
			About:       "get the public keys that nodes use to sign receipts, as a file for `dmalloc verify --keys`",
			Scope:       web.ScopeFull,
			Role:        message.ReadOnly,
			Status:      http.StatusOK,
			ContentType: "text/plain; charset=utf-8",
			Codes:       []message.Code{message.Unsupported},
			Handler:     web.HandleSimple(getKeys),
		},
	}
}

// decodeReceiptID parses the receipt ID in the path. It names one change, which is a leaf in its company's Merkle tree.
func decodeReceiptID(d *web.Decoder) client.LeafID {
	id, err := client.ParseLeafID(d.Vars[0])
	d.Check(err)
	return id
}

func getReceipt(ctx context.Context, _ *web.Call, h web.Heap, id client.LeafID) ([]byte, error) {
	x, err := h.Receipt(ctx, id)
	return x.File, err
}

func getKeys(ctx context.Context, _ *web.Call, h web.Heap) ([]byte, error) { return h.Keys(ctx) }
