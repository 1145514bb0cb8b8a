package web

import (
	"context"
	"net/http"
	"slices"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	defaultPage = 100
	maxPage     = 1000
	// maxScan bounds the allocations that one filtered page looks at; the next page goes on behind them.
	maxScan = 10 * maxPage
)

// mallocResult is the answer to malloc.
type mallocResult struct {
	Address message.Addr    `json:"address"`
	Size    uint64          `json:"size"`
	Blocks  []message.Block `json:"blocks"`
	Name    string          `json:"name,omitempty"`
	Acks    message.Acks    `json:"acks,omitempty"`
}

// allocationPage is a part of the list of allocations. Next is where to go on, and absent at the end.
type allocationPage struct {
	Allocations []message.Allocation `json:"allocations"`
	Next        *message.Addr        `json:"next,omitempty"`
}

// allocationDetails is an allocation and the companies behind it.
type allocationDetails struct {
	message.Allocation
	Companies []allocationCompany `json:"companies"`
}

// allocationCompany is a company that holds a block. Leader is null while nobody leads.
type allocationCompany struct {
	ID     message.CompanyID `json:"id"`
	Owners []message.NodeID  `json:"owners"`
	Leader *message.NodeID   `json:"leader"`
	Term   uint64            `json:"term"`
}

func allocationRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/malloc", name: "malloc", scope: scopeFull, role: message.ReadWrite, receipts: true, about: "allocate zero-filled memory", keyed: true,
			body: []field{{name: "size", kind: Count, required: true, about: "the number of bytes, at least 1"},
				{name: "name", kind: Text, about: "a name for the allocation, which can be used in place of its address"},
				{name: "acks", kind: Text, about: "how many owners must store each change to this allocation before it is acknowledged: majority or all (default: the cluster's setting)"}}, status: http.StatusCreated, response: mallocResult{},
			codes: []message.Code{message.OutOfMemory, message.Taken, message.Unsupported}, checkWith: "GET /v1/allocations", handler: handle(decodeMalloc, malloc)},
		{method: "GET", path: "/v1/allocations", name: "listAllocations", scope: scopeFull, role: message.ReadOnly, about: "list allocations in address order, one page at a time",
			query: []param{{"from", "the address or allocation name to start from"}, {"limit", "the maximum number of results, from 1 to 1000 (default 100)"},
				{"company", "only allocations with a block in this company"}, {"node", "only allocations with a block on this node"},
				{"state", "only allocations in this state: allocated, reserved, part or freeing"}},
			status: http.StatusOK, handler: handle(decodeFilter, listAllocations)},
		{method: "GET", path: "/v1/allocations/{addr}", name: "getAllocation", scope: scopeFull, role: message.ReadOnly, about: "show the allocation that contains an address, with its companies and their owners and leaders",
			status: http.StatusOK, codes: memoryCodes[:1], handler: handle(decodeAddress, getAllocation)},
		{method: "DELETE", path: "/v1/allocations/{addr}", name: "free", scope: scopeFull, role: message.ReadWrite, receipts: true, about: "free the allocation that starts at an address", keyed: true,
			status: http.StatusNoContent, codes: []message.Code{message.NotAllocated, message.AlreadyFree, message.Leased, message.InUse}, handler: handle(decodeFree, free)},
	}
}

// nonNilBlocks makes absent lists empty ones, for JSON has a word for each.
func nonNilBlocks(blocks []message.Block) []message.Block {
	out := nonNil(blocks)
	for i := range out {
		out[i].Nodes = nonNil(out[i].Nodes)
	}
	return out
}

type mallocRequest struct {
	size uint64
	client.MallocOptions
}

func decodeMalloc(d *decoder) (in mallocRequest) {
	in.size = d.uint("size")
	arguments := []any{in.size}
	if d.has("name") {
		in.Name = d.text("name")
		d.check(message.CheckName(in.Name))
		arguments = append(arguments, in.Name)
	}
	if d.has("acks") {
		var err error
		if in.Acks, err = message.ParseAcks(d.text("acks")); d.check(err) && in.Acks != message.AcksAsSet {
			arguments = append(arguments, in.Acks)
		}
	}
	if in.size == 0 {
		d.invalidf("the size of an allocation must be at least 1 byte")
	}
	d.bindKey(arguments...)
	return in
}

func malloc(ctx context.Context, c *call, h Heap, in mallocRequest) (mallocResult, error) {
	x, err := h.MallocWith(ctx, in.size, in.MallocOptions)
	if err != nil {
		return mallocResult{}, err
	}
	c.w.Header().Set("Location", "/v1/allocations/"+x.Address.String())
	return mallocResult{x.Address, x.Size, nonNilBlocks(x.Blocks), in.Name, in.Acks}, nil
}

func decodeAddress(d *decoder) message.Addr { return d.resolve(d.vars[0]) }

func decodeFree(d *decoder) message.Addr {
	d.bindKey() // before the lookup, so that a retry frees the address that the name had the first time
	a := decodeAddress(d)
	noBody(d)
	return a
}

func free(ctx context.Context, _ *call, h Heap, a message.Addr) (none, error) {
	return none{}, h.Free(ctx, a)
}

func getAllocation(ctx context.Context, _ *call, h Heap, a message.Addr) (allocationDetails, error) {
	x, err := h.Lookup(ctx, a)
	if err != nil {
		return allocationDetails{}, err
	}
	companies, err := h.Companies(ctx)
	x.Blocks = nonNilBlocks(x.Blocks)
	out := allocationDetails{Allocation: x, Companies: []allocationCompany{}}
	for _, company := range companies {
		if slices.ContainsFunc(x.Blocks, func(b message.Block) bool { return b.Company == company.ID }) {
			out.Companies = append(out.Companies, allocationCompany{company.ID, nonNil(company.Owners), company.Leader, company.Term})
		}
	}
	return out, err
}

// filter is what a list of allocations is narrowed to.
type filter struct {
	from    message.Addr
	limit   int
	company message.CompanyID
	node    message.NodeID
	state   message.State
	by      struct{ company, node, state bool }
}

func decodeFilter(d *decoder) (f filter) {
	f.company = message.CompanyID(d.queryNumber("company", 0, 1, message.MaxCompany))
	f.node = message.NodeID(d.queryNumber("node", 0, 0, message.MaxNodes-1))
	f.by.company, f.by.node = d.query.Get("company") != "", d.query.Get("node") != ""
	if v := d.query.Get("state"); v != "" {
		f.by.state = true
		d.check(f.state.UnmarshalText([]byte(v)))
	}
	f.limit = int(d.queryNumber("limit", defaultPage, 1, maxPage))
	if v := d.query.Get("from"); v != "" {
		f.from = d.resolve(v)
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
	return slices.ContainsFunc(x.Blocks, func(b message.Block) bool {
		return (!f.by.company || b.Company == f.company) && (!f.by.node || slices.Contains(b.Nodes, f.node))
	})
}

// listAllocations returns one page. It fetches one allocation more than fits, to know whether there is a next page.
func listAllocations(ctx context.Context, _ *call, h Heap, f filter) (allocationPage, error) {
	out := allocationPage{Allocations: []message.Allocation{}}
	for scanned := 0; ; {
		ask := min(f.limit+1, maxPage)
		if f.by.company || f.by.node || f.by.state {
			ask = maxPage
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
