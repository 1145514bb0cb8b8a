package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"dmalloc/message"
)

// nameList is the answer to GET /v1/names.
type nameList struct {
	Names []message.Name `json:"names"`
	Next  string         `json:"next,omitempty"` // only with limit: where the next page starts
}

func nameRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/names", name: "listNames", scope: scopeFull, role: message.ReadOnly, about: "list allocation names in alphabetical order",
			query: []param{{"from", "the name to start at, such as the next field of the previous page"},
				{"limit", "the maximum number of names, up to 4096. Without it, the response has all names"}},
			status: http.StatusOK, response: nameList{}, handler: handleRaw((*call).listNames)},
		{method: "PUT", path: "/v1/names/{name}", name: "setName", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "name the allocation that starts at an address. The name is removed when the allocation is freed",
			body:   []field{{name: "address", kind: Address, required: true, about: "the allocation's start address or current name"}},
			status: http.StatusOK, codes: []message.Code{message.NotAllocated, message.Taken, message.Unsupported}, handler: handle(decodeTarget, setName)},
		{method: "DELETE", path: "/v1/names/{name}", name: "dropName", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "remove a name without freeing the allocation",
			status: http.StatusNoContent, codes: memoryCodes[:1], handler: handleAction(dropName)},
	}
}

func (c *call) listNames() error {
	limit, err := c.number("limit", 0, 1, message.MaxNameBatch)
	if err != nil {
		return err
	}
	page, next, err := c.namePage(c.query.Get("from"), int(cmp.Or(limit, message.MaxNameBatch)))
	if err != nil {
		return err
	}
	if limit > 0 || next == "" {
		return c.writeJSON(http.StatusOK, nameList{nonNil(page), next})
	}
	if err := c.streamNames(page, next); err != nil {
		return fmt.Errorf("%w: %w", errTruncated, err)
	}
	return nil
}

// namePage reads one page of names. The request's timeout applies to each page.
func (c *call) namePage(from string, limit int) ([]message.Name, string, error) {
	ctx, cancel := c.context()
	defer cancel()
	return heapOf[Heap](c).NamesFrom(ctx, from, limit)
}

// streamNames sends a page and all that follow it as one nameList, and holds only one page in memory.
func (c *call) streamNames(page []message.Name, next string) (err error) {
	c.w.Header().Set("Content-Type", "application/json")
	c.w.WriteHeader(http.StatusOK)
	for b, separator := []byte(`{"names":[`), ""; ; b = b[:0] {
		if len(page) > 0 {
			array := message.JSON(page)
			b, separator = append(append(b, separator...), array[1:len(array)-1]...), ","
		}
		if next == "" {
			_, err = c.w.Write(append(b, "]}\n"...))
			return err
		}
		if _, err = c.w.Write(b); err == nil {
			page, next, err = c.namePage(next, message.MaxNameBatch)
		}
		if err != nil {
			return err
		}
	}
}

func decodeTarget(d *decoder) message.Addr {
	word := decodeField(d, "address", (*field).address)
	if a, err := message.ParseAddr(word); err == nil { // every notation of an address is the same request
		d.bindKey(uint64(a))
	} else {
		d.bindKey(word)
	}
	return d.resolve(word)
}

func setName(ctx context.Context, c *call, h Heap, a message.Addr) (message.Name, error) {
	return message.Name{Name: c.vars[0], Address: a}, h.Name(ctx, c.vars[0], a)
}

func dropName(ctx context.Context, c *call, h Heap) error { return h.Unname(ctx, c.vars[0]) }
