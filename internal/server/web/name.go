package web

import (
	"cmp"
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
		{method: "GET", path: "/v1/names", name: "listNames", scope: full, about: "list allocation names in alphabetical order",
			query: []param{{"from", "the name to start at, such as the next field of the previous page"},
				{"limit", "the maximum number of names, up to 4096. Without it, the response has all names"}},
			status: http.StatusOK, answer: nameList{}, handle: (*call).names},
		{method: "PUT", path: "/v1/names/{name}", name: "setName", scope: full, keyed: true, catalog: true, about: "name the allocation that starts at an address. The name is removed when the allocation is freed",
			body:   []field{{"address", spot, must, "the allocation's start address or current name"}},
			status: http.StatusOK, answer: message.Name{}, codes: []message.Code{message.NotAllocated, message.Taken, message.Unsupported}, handle: (*call).setName},
		{method: "DELETE", path: "/v1/names/{name}", name: "dropName", scope: full, keyed: true, catalog: true, about: "remove a name without freeing the allocation",
			status: http.StatusNoContent, codes: memoryCodes[:1], handle: (*call).dropName},
	}
}

// address is what the path names: an address in the heap, or an allocation's name.
func (c *call) address() (message.Addr, error) { return c.named(c.vars[0]) }

// addressIn returns the address in a member of the body, which is a number or a string.
func (c *call) addressIn(f *field, got members) (message.Addr, error) {
	word, err := f.spot(got)
	if err != nil {
		return 0, err
	}
	return c.named(word)
}

// named resolves an address or the name of an allocation. Every heap address in a path, a query or a body goes through it.
func (c *call) named(word string) (message.Addr, error) {
	a, err := message.ParseAddr(word)
	if err == nil || !message.IsName(word) {
		return a, err
	}
	ctx, cancel := c.context()
	defer cancel()
	named, nerr := c.lookups().Named(ctx, word)
	if message.CodeOf(nerr) == message.NotAllocated {
		return 0, message.Errorf(message.CodeOf(err), "%v; no allocation has this name either; GET /v1/names lists the names", err)
	}
	return named, nerr
}

func (c *call) names() error {
	limit, err := c.number("limit", 0, 1, message.MaxNameBatch)
	if err != nil {
		return err
	}
	page, next, err := c.namePage(c.query.Get("from"), int(cmp.Or(limit, message.MaxNameBatch)))
	if err != nil {
		return err
	}
	if limit > 0 || next == "" {
		return c.json(http.StatusOK, nameList{list(page), next})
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
	return c.s.cfg.Heap.NamesFrom(ctx, from, limit)
}

// streamNames sends a page and all that follow it as one nameList, and holds only one page in memory.
func (c *call) streamNames(page []message.Name, next string) (err error) {
	c.answer.Header().Set("Content-Type", "application/json")
	c.answer.WriteHeader(http.StatusOK)
	for b, separator := []byte(`{"names":[`), ""; ; b = b[:0] {
		if len(page) > 0 {
			array := message.JSON(page)
			b, separator = append(append(b, separator...), array[1:len(array)-1]...), ","
		}
		if next == "" {
			_, err = c.answer.Write(append(b, "]}\n"...))
			return err
		}
		if _, err = c.answer.Write(b); err == nil {
			page, next, err = c.namePage(next, message.MaxNameBatch)
		}
		if err != nil {
			return err
		}
	}
}

func (c *call) setName() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	word, err := c.route.body[0].spot(got)
	release()
	if err != nil {
		return err
	}
	argument := any(word)
	if a, err := message.ParseAddr(word); err == nil { // every notation of an address is the same request
		argument = uint64(a)
	}
	heap, err := c.heap(argument)
	if err != nil {
		return err
	}
	a, err := c.named(word)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	n := message.Name{Name: c.vars[0], Address: a}
	if err := heap.Name(ctx, n.Name, n.Address); err != nil {
		return err
	}
	return c.json(http.StatusOK, n)
}

func (c *call) dropName() error {
	if _, err := c.object(); err != nil {
		return err
	}
	heap, err := c.heap()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.Unname(ctx, c.vars[0]); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}
