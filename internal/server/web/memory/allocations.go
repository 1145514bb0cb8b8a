package memory

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// maxScan limits the allocations that one filtered page scans. The next page continues after them.
const maxScan = 10 * web.MaxPage

// mallocResult is the response to malloc.
type mallocResult struct {
	Address message.Addr    `json:"address"`
	Size    uint64          `json:"size"`
	Blocks  []message.Block `json:"blocks"`
	Name    string          `json:"name,omitempty"`
	Acks    message.Acks    `json:"acks,omitempty"`
	Handle  message.Handle  `json:"handle,omitzero"`
}

// makeBlockResult is the response to makeBlock.
type makeBlockResult struct {
	mallocResult
	Created bool `json:"created"`
}

// allocationPage is one page of allocations. Next is the start of the next page, and absent on the last.
type allocationPage struct {
	Allocations []message.Allocation `json:"allocations"`
	Next        *message.Addr        `json:"next,omitempty"`
}

// allocationDetails is an allocation and the companies that store it.
type allocationDetails struct {
	message.Allocation
	Companies []allocationCompany `json:"companies"`
}

// allocationCompany is a company that stores a block. Leader is null while it has no leader.
type allocationCompany struct {
	ID     message.CompanyID `json:"id"`
	Owners []message.NodeID  `json:"owners"`
	Leader *message.NodeID   `json:"leader"`
	Term   uint64            `json:"term"`
}

func allocationRoutes() []web.Route {
	size := input.Field{Name: "size", Kind: input.Count, Required: true, About: "the number of bytes, at least 1"}
	acks := input.Field{
		Name: "acks",
		Kind: input.Text,
		About: "how many owners must store each change to this allocation before it is acknowledged: " +
			"majority or all (default: the cluster's setting)",
	}
	return []web.Route{
		{
			Method:    "POST",
			Path:      "/v1/malloc",
			Name:      "malloc",
			About:     "allocate zero-filled memory",
			Scope:     web.ScopeFull,
			Role:      message.ReadWrite,
			Keyed:     true,
			CheckWith: "GET /v1/allocations",
			Receipts:  true,
			Body: []input.Field{
				size,
				{Name: "name", Kind: input.Text, About: "a name for the allocation, which can be used in place of its address"},
				acks,
			},
			Status:   http.StatusCreated,
			Response: mallocResult{},
			Codes:    []message.Code{message.OutOfMemory, message.Taken, message.Unsupported},
			Handler:  web.Handle(decodeMalloc, malloc),
		},
		{
			Method:  "PUT",
			Path:    "/v1/allocations/{addr}",
			Name:    "makeBlock",
			About:   "allocate a block with the name in the path, or return the one that exists",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			Body:    []input.Field{size, acks},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.OutOfMemory, message.Taken, message.Unsupported},
			Handler: web.Handle(decodeMalloc, makeBlock),
		},
		{
			Method: "GET",
			Path:   "/v1/allocations",
			Name:   "listAllocations",
			About:  "list allocations in address order, one page at a time",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Query: []web.Param{
				{Name: "from", About: "the address or allocation name to start from"},
				{Name: "limit", About: "the maximum number of results, from 1 to 1000 (default 100)"},
				{Name: "company", About: "only allocations with a block in this company"},
				{Name: "node", About: "only allocations with a block on this node"},
				{Name: "state", About: "only allocations in this state: allocated, reserved, part or freeing"},
			},
			Status:  http.StatusOK,
			Handler: web.Listing(web.Handle(decodeFilter, listAllocations)),
		},
		{
			Method:  "GET",
			Path:    "/v1/allocations/{addr}",
			Name:    "getAllocation",
			About:   "show the allocation that contains an address, with its companies and their owners and leaders",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NotAllocated},
			Handler: web.Listing(web.Handle(decodeAddress, getAllocation)),
		},
		{
			Method:   "DELETE",
			Path:     "/v1/allocations/{addr}",
			Name:     "free",
			About:    "free the allocation that starts at an address",
			Scope:    web.ScopeFull,
			Role:     message.ReadWrite,
			Keyed:    true,
			Receipts: true,
			Status:   http.StatusNoContent,
			Codes:    []message.Code{message.NotAllocated, message.AlreadyFree, message.Leased, message.InUse},
			Handler:  web.Handle(decodeFree, free),
		},
	}
}

// nonNilBlocks replaces nil slices with empty ones, because JSON distinguishes null from [].
func nonNilBlocks(blocks []message.Block) []message.Block {
	out := web.NonNil(blocks)
	for i := range out {
		out[i].Nodes = web.NonNil(out[i].Nodes)
	}
	return out
}

type mallocRequest struct {
	size uint64
	client.MallocOptions
}

// decodeMalloc decodes the body of malloc and makeBlock. An optional field is among the arguments that identify a keyed request
// only if it is used. A request without it thus keeps the identity that it has on nodes that do not know the field.
func decodeMalloc(d *web.Decoder) (in mallocRequest) {
	in.size = d.Uint("size")
	arguments := []any{in.size} // for BindKey
	if d.Has("name") {
		in.Name = d.Text("name")
		d.Check(message.CheckName(in.Name))
		arguments = append(arguments, in.Name)
	}
	if d.Has("acks") {
		var err error
		in.Acks, err = message.ParseAcks(d.Text("acks"))
		valid := d.Check(err)
		if valid && in.Acks != message.AcksDefault { // AcksDefault is the default: the cluster's setting
			arguments = append(arguments, in.Acks)
		}
	}
	if in.size == 0 {
		d.Invalidf("the size of an allocation must be at least 1 byte")
	}
	d.BindKey(arguments...)
	return in
}

func malloc(ctx context.Context, c *web.Call, h web.Heap, in mallocRequest) (mallocResult, error) {
	x, err := h.MallocWith(ctx, in.size, in.MallocOptions)
	if err != nil {
		return mallocResult{}, err
	}
	c.W.Header().Set("Location", "/v1/allocations/"+x.Address.String())
	return mallocResult{
		Address: x.Address,
		Size:    x.Size,
		Blocks:  nonNilBlocks(x.Blocks),
		Name:    in.Name,
		Acks:    in.Acks,
		Handle:  x.Handle,
	}, nil
}

func makeBlock(ctx context.Context, c *web.Call, h web.Heap, in mallocRequest) (makeBlockResult, error) {
	in.Name = c.Vars[0] // on this route, {addr} is a name
	x, created, err := h.MakeBlock(ctx, in.size, in.MallocOptions)
	result := mallocResult{
		Address: x.Address,
		Size:    x.Size,
		Blocks:  nonNilBlocks(x.Blocks),
		Name:    in.Name,
		Acks:    x.Acks,
		Handle:  x.Handle,
	}
	return makeBlockResult{result, created}, err
}

func decodeAddress(d *web.Decoder) message.Addr { return d.Resolve(d.Vars[0]) }

func decodeFree(d *web.Decoder) message.Addr {
	d.BindKey() // before the lookup, so that a retry frees the address that the name had the first time
	a := decodeAddress(d)
	web.NoBody(d)
	return a
}

func free(ctx context.Context, _ *web.Call, h web.Heap, a message.Addr) (web.None, error) {
	return web.None{}, h.Free(ctx, a)
}

// lookUpResolved returns the allocation at a, the address to which the path was resolved. If the path has a name, its allocation
// may have been freed meanwhile, and the address reused. So the path is resolved again after the lookup, until the address stays
// the same.
func lookUpResolved(ctx context.Context, c *web.Call, h web.Heap, a message.Addr) (message.Allocation, error) {
	for {
		x, err := h.Lookup(ctx, a)
		if err != nil && message.CodeOf(err) != message.NotAllocated {
			return x, err
		}
		now, resolveErr := c.ResolveAddress(c.Vars[0])
		if resolveErr != nil || now == a {
			return x, cmp.Or(err, resolveErr)
		}
		a = now
	}
}

func getAllocation(ctx context.Context, c *web.Call, h web.Heap, a message.Addr) (allocationDetails, error) {
	x, err := lookUpResolved(ctx, c, h, a)
	if err != nil {
		return allocationDetails{}, err
	}

	companies, err := h.Companies(ctx)
	x.Blocks = nonNilBlocks(x.Blocks)
	out := allocationDetails{Allocation: x, Companies: []allocationCompany{}}
	for _, company := range companies {
		if slices.ContainsFunc(x.Blocks, func(b message.Block) bool { return b.Company == company.ID }) {
			out.Companies = append(out.Companies, allocationCompany{
				ID:     company.ID,
				Owners: web.NonNil(company.Owners),
				Leader: company.Leader,
				Term:   company.Term,
			})
		}
	}
	return out, err
}

// filter selects a page of allocations.
type filter struct {
	from    message.Addr
	limit   int
	company message.CompanyID
	node    message.NodeID
	state   message.State
	by      struct{ company, node, state bool } // which of the three the request has specified
}

func decodeFilter(d *web.Decoder) (f filter) {
	// The arguments of QueryNumber are the name, the default, the minimum and the maximum.
	f.company = message.CompanyID(d.QueryNumber("company", 0, 1, message.MaxCompany))
	f.node = message.NodeID(d.QueryNumber("node", 0, 0, message.MaxNodes-1))
	f.by.company = d.Query.Get("company") != ""
	f.by.node = d.Query.Get("node") != ""
	if v := d.Query.Get("state"); v != "" {
		f.by.state = true
		d.Check(f.state.UnmarshalText([]byte(v)))
	}
	f.limit = int(d.QueryNumber("limit", web.DefaultPage, 1, web.MaxPage))
	if v := d.Query.Get("from"); v != "" {
		f.from = d.Resolve(v)
	}
	return f
}

func (f *filter) matches(x *message.Allocation) bool {
	if f.by.state && x.State != f.state {
		return false
	}
	if !f.by.company && !f.by.node {
		return true
	}
	return slices.ContainsFunc(x.Blocks, func(b message.Block) bool { return f.selects(b.Company, b.Nodes) })
}

// selects reports whether the filter accepts a block in a company with these owners.
func (f *filter) selects(company message.CompanyID, owners []message.NodeID) bool {
	if f.by.company && company != f.company {
		return false
	}
	return !f.by.node || slices.Contains(owners, f.node)
}

// listAllocations returns one page. A company that is down fails only the page on which its allocations would be.
func listAllocations(ctx context.Context, _ *web.Call, h web.Heap, f filter) (allocationPage, error) {
	// The request's context has a listing, which records the companies that were unreachable. Those that the filter excludes do
	// not count as missing.
	l := listing.From(ctx)
	l.Only = func(c message.Company) bool { return f.selects(c.ID, c.OwnerNodes()) }
	out, err := scanAllocations(ctx, h, &f)

	// A full page ends at the last allocation that was scanned, but the scan has read ahead, and may have skipped unreachable
	// companies after that. They are not missing from this page, so EndAt removes them from the listing. The next page must
	// start at the first of them, or it would omit them silently.
	if out.Next != nil || len(out.Allocations) == f.limit {
		lastScanned := f.from - 1                // scanAllocations has advanced f.from past it
		firstUnreachable := l.EndAt(lastScanned) // the start of the first such company, or 0
		if firstUnreachable != 0 && (out.Next == nil || firstUnreachable < *out.Next) {
			out.Next = &firstUnreachable
		}
	}
	return out, err
}

// scanAllocations fills a page, and advances f.from. It fetches one allocation more than fits, to know whether there is a next page.
func scanAllocations(ctx context.Context, h web.Heap, f *filter) (allocationPage, error) {
	ctx = multistep.Begin(ctx) // fail if the heap is restored between two of the calls below
	out := allocationPage{Allocations: []message.Allocation{}}
	scanned := 0
	for {
		ask := min(f.limit+1, web.MaxPage)
		if f.by.company || f.by.node || f.by.state { // the filter may discard most rows, so fetch as many as possible
			ask = web.MaxPage
		}
		rows, err := h.Table(ctx, f.from, ask)
		if err != nil {
			return out, err
		}

		for i := range rows {
			x := rows[i]
			if len(out.Allocations) == f.limit || scanned == maxScan {
				out.Next = &x.Address
				return out, nil
			}
			scanned++
			f.from = x.Address + 1
			if f.matches(&x) {
				x.Blocks = nonNilBlocks(x.Blocks)
				out.Allocations = append(out.Allocations, x)
			}
		}
		if len(rows) < ask {
			return out, nil
		}
	}
}
