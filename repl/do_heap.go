package repl

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func heapVerbs() []verb {
	return []verb{
		{name: "t", aliases: []string{"table"}, forms: []string{"[ADDRESS] [COUNT]", "company COMPANY [COUNT]", "node NODE [COUNT]"}, run: (*Shell).table, effects: []effect{noChange}, long: true,
			does:     "list allocations with their sizes and blocks",
			each:     []string{"list allocations with their sizes and blocks", "list the allocations stored in one company", "list the allocations stored on one node"},
			more:     "Each block is shown with its company and the nodes that store it, and leased allocations with their holders. The list starts at ADDRESS and has at most COUNT rows. A single number that is too small to be an address is read as COUNT. Long lists are printed as they arrive.",
			examples: []string{"t", "t 20", "t 0x500000001000 50", "t company 1", "t node 0"}},
		{name: "m", aliases: []string{"malloc"}, forms: []string{"SIZE [--acks majority|all]", "SIZE as LABEL [--acks majority|all]"}, run: (*Shell).malloc, effects: []effect{provable},
			does:     "allocate SIZE bytes and print the address",
			each:     []string{"allocate SIZE bytes and print the address", "allocate SIZE bytes and name the allocation"},
			more:     "New memory is filled with zeros. You can use the name in place of an ADDRESS, in any shell; see `name`. --acks overrides the cluster's setting for this allocation: with `--acks all`, a write is acknowledged when every owner has stored it, and with `--acks majority`, when a majority has.",
			examples: []string{"m 100", "m 4k", "m 1MiB", "m 100 as buffer", "m 100 --acks all"}},
		{name: "f", destructive: true, aliases: []string{"free"}, forms: []string{"ADDRESS"}, run: (*Shell).free, batch: (*Shell).batchMemory, effects: []effect{provable},
			does:     "free the allocation that starts at ADDRESS",
			more:     "If the allocation is already free, the command prints a warning, changes nothing and counts as failed.",
			examples: []string{"f 0x500000001000", "f _"}},
		writeVerb(),
		readVerb(),
		dumpVerb(),
		{name: "cas", forms: []string{"ADDRESS OLD NEW"}, run: (*Shell).compareAndSwap, effects: []effect{provable},
			does:     "compare and swap 8 bytes atomically",
			more:     "The 8 bytes at ADDRESS are read as a little-endian integer. If it equals OLD, it is set to NEW. Otherwise nothing changes, and the command prints the current value. ADDRESS must be a multiple of 8.",
			examples: []string{"cas 0x500000001000 0 1", "cas _ 1 0xff"}},
		{name: "add", forms: []string{"ADDRESS DELTA"}, run: (*Shell).fetchAdd, effects: []effect{provable},
			does:     "add to 8 bytes atomically and print the old value",
			more:     "The 8 bytes at ADDRESS are read as a little-endian integer, which wraps around on overflow. ADDRESS must be a multiple of 8.",
			examples: []string{"add 0x500000001000 1", "add _+8 -5"}},
		{name: "who", forms: []string{"ADDRESS"}, run: (*Shell).who, effects: []effect{noChange},
			does:     "show the company, owners and leader of an address",
			more:     "The output includes the allocation that contains the address, with its size and state.",
			examples: []string{"who 0x500000001000", "who _"}},
	}
}

func (s *Shell) malloc(c *call) (result, error) {
	size, err := parseSize(c.args[0].text, "an allocation")
	if err != nil {
		return result{}, err
	}
	o, err := c.mallocOptions()
	if err != nil {
		return result{}, err
	}
	a, err := s.memoryHeap().MallocWith(c.ctx, size, o)
	if err != nil {
		return result{}, err
	}
	s.printed(a.Address)
	r := result{text: a.Address.String() + "\n", fields: []field{{"address", a.Address}, {"size", a.Size}, {"blocks", format.Blocks(a)}}}
	if o.Name != "" {
		r.fields = append(r.fields, field{"name", o.Name})
	}
	if o.Acks != message.AcksAsSet {
		r.fields = append(r.fields, field{"acks", o.Acks})
	}
	if len(a.Blocks) > 1 {
		r.note = fmt.Sprintf("%s in %d blocks: %s", message.SizeText(a.Size), len(a.Blocks), format.BlocksText(a.Blocks))
	}
	return r, nil
}

// mallocOptions returns the name and the acks that `m` was given.
func (c *call) mallocOptions() (o client.MallocOptions, err error) {
	if len(c.args) > 2 {
		o.Name = c.args[2].text
	}
	if acks, ok := c.option("--acks"); ok {
		o.Acks, err = message.ParseAcks(acks.text)
	}
	return o, err
}

// stateText is an allocation's state, and the acks that were chosen for it.
func stateText(state string, acks message.Acks) string {
	if acks == message.AcksAsSet {
		return state
	}
	return state + ", acks " + acks.String()
}

func (s *Shell) free(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	if err := s.heap.Free(c.ctx, a); err != nil {
		return result{}, err
	}
	return result{text: "freed " + a.String() + "\n", fields: []field{{"address", a}}}, nil
}

func (s *Shell) compareAndSwap(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	var words [2]uint64
	for i := range words {
		if words[i], err = parseWord64(c.args[i+1].text); err != nil {
			return result{}, err
		}
	}
	current, swapped, err := s.memoryHeap().CompareAndSwap(c.ctx, a, words[0], words[1])
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"address", a}, {"swapped", swapped}, {"current", current}, exact("current_text", current)},
		columns: []string{"address", "swapped", "current"}, rows: [][]string{{format.Plain(a), format.Plain(swapped), format.Plain(current)}}}
	r.text = fmt.Sprintf("not swapped: the current value is %d\n", current)
	if swapped {
		r.text = "swapped\n"
	}
	return r, nil
}

func (s *Shell) fetchAdd(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	delta, err := parseWord64(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	if s.begun != nil {
		return s.addLater(c, a, delta)
	}
	old, err := s.memoryHeap().FetchAdd(c.ctx, a, delta)
	if err != nil {
		return result{}, err
	}
	return result{text: strconv.FormatUint(old, 10) + "\n",
		fields:  []field{{"address", a}, {"old", old}, {"new", old + delta}, exact("old_text", old), exact("new_text", old+delta)},
		columns: []string{"address", "old", "new"}, rows: [][]string{{format.Plain(a), format.Plain(old), format.Plain(old + delta)}}}, nil
}

// who says what is behind an address. A free address has no allocation, but still a company.
func (s *Shell) who(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	id, inside := a.Company()
	found, err := s.heap.Lookup(c.ctx, a)
	var allocation, size any
	switch code := message.CodeOf(err); {
	case err == nil:
		allocation, size = found.Address, found.Size
		for _, b := range found.Blocks {
			if a >= b.Address && uint64(a-b.Address) < b.Size {
				id, inside = b.Company, true
			}
		}
	case !inside || code != message.NotAllocated && code != message.AlreadyFree:
		return result{}, err
	}
	companies, err := s.heap.Companies(c.ctx)
	if err != nil {
		return result{}, err
	}
	i := slices.IndexFunc(companies, func(x client.Company) bool { return x.ID == id })
	if !inside || i < 0 {
		return result{}, message.Errorf(message.NotAllocated, "%s is outside the heap; run `companies` to list the address ranges", a)
	}
	x := companies[i]
	state := "free"
	if size != nil {
		state = "allocated"
	}
	r := result{
		fields: []field{{"address", a}, {"allocation", allocation}, {"size", size}, {"state", state}, {"company", x.ID},
			{"owners", format.NonNil(x.Owners)}, {"leader", x.Leader}, {"term", x.Term}},
		narrow: narrowWho, show: s.sizeColumn(), columns: []string{"address", "allocation", "size", "state", "company", "owners", "leader", "term"},
		rows: [][]string{{a.String(), format.Plain(allocation), format.Plain(size), stateText(state, found.Acks), x.ID.String(), format.List(x.Owners), format.Leader(x.Leader), format.Plain(x.Term)}},
	}
	if found.Acks != message.AcksAsSet {
		r.fields = append(r.fields, field{"acks", found.Acks})
	}
	return r, nil
}

// filter is what `t` was asked for.
type filter struct {
	from    message.Addr
	most    int // 0 means all
	company *message.CompanyID
	node    *message.NodeID
	onPage  func([]message.Allocation) // sees each page before its allocations are filtered; may be nil
}

func (s *Shell) parseFilter(c *call) (f filter, err error) {
	args := c.args
	if len(args) > 1 && args[0].text == "company" {
		id, err := parseCompany(args[1].text)
		if err != nil {
			return f, err
		}
		f.company, args = &id, args[2:]
	} else if len(args) > 1 && args[0].text == "node" {
		id, err := parseID(args[1].text)
		if err != nil {
			return f, err
		}
		if d, err := s.heap.Directory(c.ctx); err == nil && d.Node(id) == nil {
			return f, message.Errorf(message.NoSuchNode, "node %s does not exist; the nodes are 0 to %d", id, len(d.Nodes)-1)
		}
		f.node, args = &id, args[2:]
	} else if len(args) > 0 {
		n, err := message.ParseNumber(args[0].text)
		if len(args) == 2 || err != nil || n >= message.HeapBase || strings.HasPrefix(strings.ToLower(args[0].text), "0x") {
			if f.from, err = s.parseAddress(c, args[0]); err != nil {
				return f, err
			}
			args = args[1:]
		}
	}
	if len(args) > 0 {
		f.most, err = parseCount(args[0].text)
	}
	return f, err
}

func (f filter) wants(a message.Allocation) bool {
	if f.company == nil && f.node == nil {
		return true
	}
	return slices.ContainsFunc(a.Blocks, func(b message.Block) bool {
		return f.company != nil && b.Company == *f.company || f.node != nil && slices.Contains(b.Nodes, *f.node)
	})
}

// each gives every allocation that is asked for, page by page, each page with a deadline of its own.
func (s *Shell) each(c *call, f filter, do func(message.Allocation) error) error {
	given := 0
	for from := f.from; ; {
		limit := tablePage
		if f.most > 0 && f.company == nil && f.node == nil {
			limit = min(limit, f.most-given)
		}
		page, err := s.page(c, from, limit)
		if err != nil {
			return err
		}
		if f.onPage != nil {
			f.onPage(page)
		}
		for _, a := range page {
			if !f.wants(a) {
				continue
			}
			if err := do(a); err != nil {
				return err
			}
			if given++; given == f.most {
				return nil
			}
		}
		if len(page) < limit {
			return nil
		}
		from = page[len(page)-1].Address + 1
		c.meter.set("%s", format.Count(given, "allocation"))
	}
}

func (s *Shell) page(c *call, from message.Addr, limit int) ([]message.Allocation, error) {
	ctx, cancel := c.once()
	defer cancel()
	return s.heap.Table(ctx, from, limit)
}

var (
	tableColumns = []string{"address", "size", "blocks", "state"}
	tableRight   = []bool{false, true}
)

func (s *Shell) tableRow(a message.Allocation) []string {
	if s.output == "csv" {
		return []string{a.Address.String(), format.Plain(a.Size), format.Plain(a.Blocks), a.State.String()}
	}
	return []string{a.Address.String(), format.Plain(a.Size), format.BlocksText(a.Blocks), stateText(a.State.String(), a.Acks)}
}

// table prints allocations, with the leases on them where there are any.
func (s *Shell) table(c *call) (result, error) {
	f, err := s.parseFilter(c)
	if err != nil {
		return result{}, err
	}
	var bytes uint64
	found, why := s.leasesNow(c)
	l := listing[allocationRow]{name: "allocation", columns: tableColumns, right: tableRight, show: s.sizeColumn(),
		row: func(a allocationRow) []string { return s.tableRow(a.Allocation) }}
	if len(found.all) > 0 {
		l.columns = append(slices.Clone(tableColumns), "leases")
		l.row = func(a allocationRow) []string { return append(s.tableRow(a.Allocation), mark(a.Leases)) }
	}
	var names map[message.Addr]string
	if s.hasNames(c) {
		f.onPage = func(page []message.Allocation) { names = s.namesOf(c, page) }
		rest := l.row
		l.columns = append(slices.Clone(l.columns), "name")
		l.row = func(a allocationRow) []string { return append(rest(a), a.Name) }
	}
	r, n, err := stream(s, l, func(do func(allocationRow) error) error {
		return s.each(c, f, func(a message.Allocation) error {
			s.printed(a.Address)
			bytes += a.Size
			a.Blocks = format.Blocks(a)
			return do(allocationRow{a, names[a.Address], found.of(a)})
		})
	})
	if err == nil && s.output == "table" {
		r.note = format.Count(n, "allocation") + ", " + message.SizeText(bytes) + noLeases(why)
	}
	return r, err
}

// addLater is `add` within a transaction: it reads nothing, so that nobody is in its way.
func (s *Shell) addLater(c *call, a message.Addr, delta uint64) (result, error) {
	err := s.begun.do(true, func(tx Transaction) error { return tx.Add(c.ctx, a, delta) })
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("added %s to %s\n", c.args[1].text, a), fields: []field{{"address", a}, {"delta", c.args[1].text}}}, nil
}

// parseWord64 reads an operand of cas and add: decimal, with a sign or not, or hexadecimal with 0x.
func parseWord64(w string) (uint64, error) {
	n, err := message.ParseWord(w)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument, "invalid number %s: expected a 64-bit integer in decimal or hexadecimal (0x…)", message.Quote(w))
	}
	return n, nil
}

// narrowWho are the steps that narrow the table of `who`, in the order in which they are tried.
var narrowWho = []func(*format.Layout){func(l *format.Layout) {
	if start, size := l.Remove("allocation")[0], l.Remove("size")[0]; start != "" {
		l.Footer = append(l.Footer, fmt.Sprintf("in the allocation of %s at %s", size, start))
	}
}}

// acksWords are the choices of --acks.
const acksWords = "majority|all"
