package web

import (
	"net/http"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// receiptHeader requests receipts, and carries their ids in the response.
const receiptHeader = "Receipt"

// maxReceiptBody limits the body of a request with receipts, because each MiB gets a receipt, and the response lists them all.
const maxReceiptBody = 64 * message.MaxData

// collectReceipts enables receipts, which are signed proofs of a change, if the request asks for them. It arranges for their ids
// to be added to the response.
func (c *Call) collectReceipts() error {
	v := c.R.Header.Get(receiptHeader)
	switch {
	case v == "":
		return nil
	case !strings.EqualFold(v, "yes"):
		return message.Errorf(message.InvalidArgument,
			"invalid header %s; nothing was changed; send %s: yes, or omit the header",
			FormatHeader(receiptHeader, v), receiptHeader)
	case !c.Route.issuesReceipts():
		return message.Errorf(message.InvalidArgument,
			"%s %s does not issue receipts, which exist only for single changes to the heap and for transactions; nothing was changed; omit the %s header",
			c.Route.Method, c.Route.Path, receiptHeader)
	case c.R.ContentLength > maxReceiptBody:
		return message.Errorf(message.InvalidArgument,
			"a request with receipts is limited to %s, but the body is %s; nothing was changed; send it in parts with Content-Range",
			message.SizeText(maxReceiptBody), message.SizeText(uint64(c.R.ContentLength)))
	}

	// Every change under ctx adds its receipt to got. The response calls begin just before it sends the header.
	ctx, got := client.WithReceipts(c.R.Context())
	c.R = c.R.WithContext(ctx)
	c.W.begin = func(h http.Header) {
		for _, id := range got.Leaves() {
			h.Add(receiptHeader, id.String())
		}
	}
	return nil
}

// issuesReceipts reports whether the route's changes can have receipts.
func (rt *Route) issuesReceipts() bool {
	return rt.Method != http.MethodGet && (rt.Receipts || rt.Versioned)
}
