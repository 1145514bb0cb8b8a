package names

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: nameRoutes(),
		TypeNames: map[string]string{
			"message.Name":   "AllocationName",
			"names.nameList": "AllocationNameList",
		},
	}
}

// nameList is the response to GET /v1/names.
type nameList struct {
	Names []message.Name `json:"names"`
	Next  string         `json:"next,omitempty"` // only with limit: where the next page starts
	// Stale lists the companies that did not confirm their names, whose allocations may therefore have been freed.
	Stale []message.CompanyID `json:"stale_companies,omitempty"`
}

func nameRoutes() []web.Route {
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/names",
			Name:   "listNames",
			About:  "list allocation names in alphabetical order",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Query: []web.Param{
				{Name: "from", About: "the name to start at, such as the next field of the previous page"},
				{Name: "limit", About: "the maximum number of names, up to 4096. Without it, the response has all names"},
			},
			Status:   http.StatusOK,
			Response: nameList{},
			Handler:  web.Listing(web.HandleRaw(listNames)),
		},
		{
			Method: "PUT",
			Path:   "/v1/names/{name}",
			Name:   "setName",
			About:  "name the allocation that starts at an address. The name is removed when the allocation is freed",
			Scope:  web.ScopeFull,
			Role:   message.ReadWrite,
			Keyed:  true,
			Body: []input.Field{
				{Name: "address", Kind: input.Address, Required: true, About: "the allocation's start address or current name"},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NotAllocated, message.Taken, message.Unsupported},
			Handler: web.Handle(decodeTarget, setName),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/names/{name}",
			Name:    "dropName",
			About:   "remove a name without freeing the allocation",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			Status:  http.StatusNoContent,
			Codes:   []message.Code{message.NotAllocated},
			Handler: web.HandleAction(dropName),
		},
	}
}

// listNames sends one page of names if the request has a limit, and otherwise all names.
func listNames(c *web.Call) error {
	limit, err := c.Number("limit", 0, 1, message.MaxNameBatch) // 0 if it is absent
	if err != nil {
		return err
	}

	c.Multistep() // fail if the heap is restored between two pages
	page, next, err := namePage(c, c.Query.Get("from"), int(cmp.Or(limit, message.MaxNameBatch)))
	if err != nil {
		return err
	}
	// If the request has no limit and there is more than one page, stream them. Otherwise this page is the whole response.
	if limit > 0 || next == "" {
		// While it read the page, the client has recorded in the request's context which companies it could not ask.
		stale := listing.From(c.R.Context()).Gaps().Stale
		return c.WriteJSON(http.StatusOK, nameList{Names: web.NonNil(page), Next: next, Stale: stale})
	}
	return streamNames(c, page, next)
}

// namePage reads one page of names. The request's timeout applies to each page.
func namePage(c *web.Call, from string, limit int) ([]message.Name, string, error) {
	ctx, cancel := c.Context()
	defer cancel()
	return c.Heap().NamesFrom(ctx, from, limit)
}

// streamNames sends a page and all that follow it as one nameList, and holds only one page in memory.
func streamNames(c *web.Call, page []message.Name, next string) (err error) {
	c.W.Header().Set("Content-Type", "application/json")
	c.W.WriteHeader(http.StatusOK)

	b := []byte(`{"names":[`)
	separator := ""
	for {
		if len(page) > 0 {
			array := message.JSON(page)
			b = append(b, separator...)
			b = append(b, array[1:len(array)-1]...) // without its brackets
			separator = ","
		}
		if next == "" {
			break
		}

		if _, err = c.W.Write(b); err != nil {
			return err
		}
		b = b[:0]
		if page, next, err = namePage(c, next, message.MaxNameBatch); err != nil {
			return err
		}
	}

	b = append(b, ']')
	// The stale companies come last, because they are known only when all pages have been read.
	if stale := listing.From(c.R.Context()).Gaps().Stale; len(stale) > 0 {
		b = fmt.Appendf(b, `,"stale_companies":%s`, message.JSON(stale))
	}
	_, err = c.W.Write(append(b, "}\n"...))
	return err
}

// decodeTarget returns the address of the allocation to name. The body gives it as an address, or by the allocation's current
// name.
func decodeTarget(d *web.Decoder) message.Addr {
	word := web.DecodeField(d, "address", (*input.Field).Address)
	if a, err := message.ParseAddr(word); err == nil { // bind the number, so that a retry may write the address in another notation
		d.BindKey(uint64(a))
	} else {
		d.BindKey(word)
	}
	return d.Resolve(word)
}

func setName(ctx context.Context, c *web.Call, h web.Heap, a message.Addr) (message.Name, error) {
	return message.Name{Name: c.Vars[0], Address: a}, h.Name(ctx, c.Vars[0], a)
}

func dropName(ctx context.Context, c *web.Call, h web.Heap) error { return h.Unname(ctx, c.Vars[0]) }
