package web

import (
	"context"
	"net/http"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// Proofs is the part of a Heap that proves what was done.
type Proofs interface {
	Receipt(ctx context.Context, of client.LeafID) (client.Receipt, error)
	Keys(ctx context.Context) ([]byte, error) // a file of keys
}

// receiptHeader asks for receipts in a request, and names them in the answer.
const receiptHeader = "Receipt"

// maxReceiptBody is how many bytes one request can change with receipts: each MiB has one, and the answer names them all.
const maxReceiptBody = 64 * message.MaxData

func receiptRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/receipts/{receipt}", name: "receipt", scope: scopeFull, role: message.ReadOnly, about: "get the receipt for a change as a c2sp.org/tlog-proof file, which `dmalloc verify` can check offline. To obtain a receipt id, send the change with the header Receipt: yes and read the Receipt header of the response",
			status: http.StatusOK, contentType: "text/plain; charset=utf-8", codes: []message.Code{message.Missing}, handler: handle(decodeReceiptID, getReceipt)},
		{method: "GET", path: "/v1/keys", name: "keys", scope: scopeFull, role: message.ReadOnly, about: "get the public keys that nodes use to sign receipts, as a file for `dmalloc verify --keys`",
			status: http.StatusOK, contentType: "text/plain; charset=utf-8", codes: []message.Code{message.Unsupported}, handler: handleSimple(getKeys)},
	}
}

// collectReceipts has what the request changes have receipts, if it asks for that, and the answer name them.
func (c *call) collectReceipts() error {
	v := c.r.Header.Get(receiptHeader)
	switch {
	case v == "":
		return nil
	case !strings.EqualFold(v, "yes"):
		return message.Errorf(message.InvalidArgument, "invalid header %s; nothing was changed; send %s: yes, or omit the header", formatHeader(receiptHeader, v), receiptHeader)
	case !c.route.issuesReceipts():
		return message.Errorf(message.InvalidArgument, "%s %s does not issue receipts, which exist only for single changes to the heap and for transactions; nothing was changed; omit the %s header", c.route.method, c.route.path, receiptHeader)
	case c.r.ContentLength > maxReceiptBody:
		return message.Errorf(message.InvalidArgument, "a request with receipts is limited to %s, but the body is %s; nothing was changed; send it in parts with Content-Range", message.SizeText(maxReceiptBody), message.SizeText(uint64(c.r.ContentLength)))
	}
	ctx, got := client.WithReceipts(c.r.Context())
	c.r = c.r.WithContext(ctx)
	c.w.begin = func(h http.Header) {
		for _, id := range got.Leaves() {
			h.Add(receiptHeader, id.String())
		}
	}
	return nil
}

// issuesReceipts says whether what the route does can have a receipt.
func (rt *route) issuesReceipts() bool {
	return rt.method != http.MethodGet && (rt.receipts || rt.versioned)
}

func decodeReceiptID(d *decoder) client.LeafID {
	id, err := client.ParseLeafID(d.vars[0])
	d.check(err)
	return id
}

func getReceipt(ctx context.Context, _ *call, h Heap, id client.LeafID) ([]byte, error) {
	x, err := h.Receipt(ctx, id)
	return x.File, err
}

func getKeys(ctx context.Context, _ *call, h Heap) ([]byte, error) { return h.Keys(ctx) }
