package web

import (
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

// allocated is the answer to malloc.
type allocated struct {
	Address message.Addr    `json:"address"`
	Size    uint64          `json:"size"`
	Blocks  []message.Block `json:"blocks"`
	Name    string          `json:"name,omitempty"`
	Acks    message.Acks    `json:"acks,omitempty"`
}

// page is a part of the list of allocations. Next is where to go on, and absent at the end.
type page struct {
	Allocations []message.Allocation `json:"allocations"`
	Next        *message.Addr        `json:"next,omitempty"`
}

// described is an allocation and the companies behind it.
type described struct {
	message.Allocation
	Companies []behind `json:"companies"`
}

// behind is a company that holds a block. Leader is null while nobody leads.
type behind struct {
	ID     message.CompanyID `json:"id"`
	Owners []message.NodeID  `json:"owners"`
	Leader *message.NodeID   `json:"leader"`
	Term   uint64            `json:"term"`
}

func allocationRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/malloc", name: "malloc", scope: full, provable: true, about: "allocate zero-filled memory", keyed: true,
			body: []field{{"size", count, must, "the number of bytes, at least 1"}, {"name", text, may, "a name for the allocation, which can be used in place of its address"},
				{"acks", text, may, "how many owners must store each change to this allocation before it is acknowledged: majority or all (default: the cluster's setting)"}}, status: http.StatusCreated, answer: allocated{},
			codes: []message.Code{message.OutOfMemory, message.Taken, message.Unsupported}, handle: (*call).malloc},
		{method: "GET", path: "/v1/allocations", name: "listAllocations", scope: full, about: "list allocations in address order, one page at a time",
			query: []param{{"from", "the address or allocation name to start from"}, {"limit", "the maximum number of results, from 1 to 1000 (default 100)"},
				{"company", "only allocations with a block in this company"}, {"node", "only allocations with a block on this node"},
				{"state", "only allocations in this state: allocated, reserved, part or freeing"}},
			status: http.StatusOK, answer: page{}, handle: (*call).list},
		{method: "GET", path: "/v1/allocations/{addr}", name: "getAllocation", scope: full, about: "show the allocation that contains an address, with its companies and their owners and leaders",
			status: http.StatusOK, answer: described{}, codes: memoryCodes[:1], handle: (*call).describe},
		{method: "DELETE", path: "/v1/allocations/{addr}", name: "free", scope: full, provable: true, about: "free the allocation that starts at an address", keyed: true,
			status: http.StatusNoContent, codes: []message.Code{message.NotAllocated, message.AlreadyFree, message.Leased, message.InUse}, handle: (*call).free},
	}
}

// filled makes absent lists empty ones, for JSON has a word for each.
func filled(blocks []message.Block) []message.Block {
	out := list(blocks)
	for i := range out {
		out[i].Nodes = list(out[i].Nodes)
	}
	return out
}

func (c *call) malloc() error {
	size, o, err := c.mallocAsked()
	if err != nil {
		return err
	}
	if size == 0 {
		return message.Errorf(message.InvalidArgument, "the size of an allocation must be at least 1 byte")
	}
	asked := []any{size}
	if o.Name != "" {
		asked = append(asked, o.Name)
	}
	if o.Acks != message.AcksAsSet {
		asked = append(asked, o.Acks)
	}
	heap, err := c.heap(asked...)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	x, err := heap.MallocWith(ctx, size, o)
	if err != nil {
		return err
	}
	c.answer.Header().Set("Location", "/v1/allocations/"+x.Address.String())
	return c.json(http.StatusCreated, allocated{x.Address, x.Size, filled(x.Blocks), o.Name, o.Acks})
}

// mallocAsked is what the body of malloc says; all but the size may be missing.
func (c *call) mallocAsked() (size uint64, o client.MallocOptions, err error) {
	got, release, err := c.members()
	if err != nil {
		return 0, o, err
	}
	defer release()
	fields := c.route.body
	size, err = fields[0].bits(got)
	if err == nil && got[fields[1].name] != nil {
		var word []byte
		if word, err = fields[1].string(got); err == nil {
			o.Name = string(word)
			err = message.CheckName(o.Name)
		}
	}
	if err == nil && got[fields[2].name] != nil {
		var word []byte
		if word, err = fields[2].string(got); err == nil {
			o.Acks, err = message.ParseAcks(string(word))
		}
	}
	return size, o, err
}

func (c *call) free() error {
	heap, err := c.heap() // before the lookup, so that a repetition frees the address that the name had the first time
	if err != nil {
		return err
	}
	a, err := c.address()
	if err != nil {
		return err
	}
	if _, err := c.object(); err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.Free(ctx, a); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}

func (c *call) describe() error {
	a, err := c.address()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	x, err := c.s.cfg.Heap.Lookup(ctx, a)
	if err != nil {
		return err
	}
	companies, err := c.s.cfg.Heap.Companies(ctx)
	if err != nil {
		return err
	}
	x.Blocks = filled(x.Blocks)
	out := described{Allocation: x, Companies: []behind{}}
	for _, company := range companies {
		if slices.ContainsFunc(x.Blocks, func(b message.Block) bool { return b.Company == company.ID }) {
			out.Companies = append(out.Companies, behind{company.ID, list(company.Owners), company.Leader, company.Term})
		}
	}
	return c.json(http.StatusOK, out)
}

// filter is what a list of allocations is narrowed to.
type filter struct {
	company message.CompanyID
	node    message.NodeID
	state   message.State
	by      struct{ company, node, state bool }
}

func (c *call) filter() (f filter, err error) {
	company, err := c.number("company", 0, 1, message.MaxCompany)
	if err != nil {
		return f, err
	}
	node, err := c.number("node", 0, 0, message.MaxNodes-1)
	if err != nil {
		return f, err
	}
	f.company, f.node = message.CompanyID(company), message.NodeID(node)
	f.by.company, f.by.node = c.query.Get("company") != "", c.query.Get("node") != ""
	if v := c.query.Get("state"); v != "" {
		f.by.state = true
		err = f.state.UnmarshalText([]byte(v))
	}
	return f, err
}

func (f *filter) passes(x *message.Allocation) bool {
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

func (c *call) list() error {
	f, err := c.filter()
	if err != nil {
		return err
	}
	limit, err := c.number("limit", defaultPage, 1, maxPage)
	if err != nil {
		return err
	}
	var from message.Addr
	if v := c.query.Get("from"); v != "" {
		if from, err = c.named(v); err != nil {
			return err
		}
	}
	out, err := c.collect(f, from, int(limit))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, out)
}

// collect gathers a page. It asks for one allocation more than fits, to know whether there is a next page.
func (c *call) collect(f filter, from message.Addr, limit int) (page, error) {
	ctx, cancel := c.context()
	defer cancel()
	out := page{Allocations: []message.Allocation{}}
	for scanned := 0; ; {
		ask := min(limit+1, maxPage)
		if f.by.company || f.by.node || f.by.state {
			ask = maxPage
		}
		rows, err := c.s.cfg.Heap.Table(ctx, from, ask)
		if err != nil {
			return out, err
		}
		for i := range rows {
			x := rows[i]
			if len(out.Allocations) == limit || scanned == maxScan {
				out.Next = &x.Address
				return out, nil
			}
			scanned++
			from = x.Address + 1
			if f.passes(&x) {
				x.Blocks = filled(x.Blocks)
				out.Allocations = append(out.Allocations, x)
			}
		}
		if len(rows) < ask {
			return out, nil
		}
	}
}
