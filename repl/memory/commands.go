package memory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/scatter"
	"dmalloc/internal/core/plural"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// heapVerbs returns the commands that allocate and access memory.
func heapVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:     "t",
			Aliases:  []string{"table"},
			Forms:    []string{"[ADDRESS] [COUNT]", "company COMPANY [COUNT]", "node NODE [COUNT]"},
			Run:      repl.Partial(listAllocations),
			Sets:     repl.Always(repl.LastAddress),
			Effects:  []repl.Effect{repl.NoChange},
			Long:     true,
			Does:     "list allocations with their sizes and blocks",
			Each:     []string{"list allocations with their sizes and blocks", "list the allocations stored in one company", "list the allocations stored on one node"},
			More:     "Each block is shown with its company and the nodes that store it, and leased allocations with their holders. The list starts at ADDRESS and has at most COUNT rows. A single number that is too small to be an address is read as COUNT. Long lists are printed as they arrive.",
			Brief:    "Lists at most COUNT allocations from ADDRESS on, and the holes between them. Owners that are down are in [brackets]. The rows of an unavailable company are the last known ones, and are marked as (old).",
			Examples: []string{"t", "t 20", "t 0x500000001000 50", "t company 1", "t node 0"},
		},
		{
			Name:     "m",
			Aliases:  []string{"malloc"},
			Forms:    []string{"SIZE [--acks majority|all]", "SIZE as LABEL [--if-missing] [--acks majority|all]"},
			Run:      malloc,
			Sets:     repl.Always(repl.LastAddress),
			Effects:  []repl.Effect{repl.Provable},
			Does:     "allocate SIZE bytes and print the address",
			Each:     []string{"allocate SIZE bytes and print the address", "allocate SIZE bytes and name the allocation"},
			More:     "New memory is filled with zeros. _ then stands for its address; if the allocation fails, _ is unset. You can use the name in place of an ADDRESS, in any shell; see `name`. --acks overrides the cluster's setting for this allocation: with `--acks all`, a write is acknowledged when every owner has stored it, and with `--acks majority`, when a majority has.",
			Brief:    "New memory is filled with zeros. You can then use _ or the name as its ADDRESS. --acks is either a majority of the owners, or all of them.",
			Examples: []string{"m 100", "m 4k", "m 1MiB", "m 100 as buffer", "m 100 --acks all"},
		},
		{
			Name:        "f",
			Destructive: true,
			Aliases:     []string{"free"},
			Forms:       []string{"ADDRESS"},
			Run:         free,
			Batch:       batchMemory,
			Effects:     []repl.Effect{repl.Provable},
			Does:        "free the allocation that starts at ADDRESS",
			More:        "If the allocation is already free, the command prints a warning, changes nothing and counts as failed.",
			Examples:    []string{"f 0x500000001000", "f _"},
		},
		writeVerb(),
		readVerb(),
		dumpVerb(),
		{
			Name:     "cas",
			Forms:    []string{"ADDRESS OLD NEW"},
			Run:      compareAndSwap,
			Effects:  []repl.Effect{repl.Provable},
			Does:     "compare and swap 8 bytes atomically",
			More:     "The 8 bytes at ADDRESS are read as a little-endian integer. If it equals OLD, it is set to NEW. Otherwise nothing changes, and the command prints the current value. ADDRESS must be a multiple of 8.",
			Examples: []string{"cas 0x500000001000 0 1", "cas _ 1 0xff"},
		},
		{
			Name:     "add",
			Forms:    []string{"ADDRESS DELTA"},
			Run:      fetchAdd,
			Effects:  []repl.Effect{repl.Provable},
			Does:     "add to 8 bytes atomically and print the old value",
			More:     "The 8 bytes at ADDRESS are read as a little-endian integer, which wraps around on overflow. ADDRESS must be a multiple of 8.",
			Examples: []string{"add 0x500000001000 1", "add _+8 -5"},
		},
		{
			Name:     "who",
			Forms:    []string{"ADDRESS"},
			Run:      repl.Partial(who),
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "show the company, owners and leader of an address",
			More:     "The output includes the allocation that contains the address, with its size and state.",
			Examples: []string{"who 0x500000001000", "who _"},
		},
	}
}

// malloc is `m`.
func malloc(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	size, err := repl.ParseSize(c.Args[0].Text, "an allocation")
	if err != nil {
		return repl.Result{}, err
	}
	o, err := mallocOptions(c)
	if err != nil {
		return repl.Result{}, err
	}

	ctx := scatter.Allocations(c.Ctx)
	var a message.Allocation
	created := true
	if c.Flag("--if-missing") {
		a, created, err = heap(s).MakeBlock(ctx, size, o) // returns the existing allocation if one has the name
	} else {
		a, err = heap(s).MallocWith(ctx, size, o)
	}
	if err != nil {
		return repl.Result{}, err
	}

	s.SetLast(a.HandleOrAddress())
	r := repl.Result{
		Text:   a.Address.String() + "\n",
		Fields: []repl.Field{{"address", a.Address}, {"size", a.Size}, {"blocks", format.Blocks(a)}},
	}
	if o.Name != "" {
		r.Fields = append(r.Fields, repl.Field{"name", o.Name})
	}
	if o.Acks != message.AcksDefault {
		r.Fields = append(r.Fields, repl.Field{"acks", o.Acks})
	}
	if c.Flag("--if-missing") {
		r.Fields = append(r.Fields, repl.Field{"created", created})
	}
	if !created {
		r.Note = o.Name + " already exists; nothing was changed"
	} else if len(a.Blocks) > 1 {
		r.Note = fmt.Sprintf("%s in %d blocks: %s", message.SizeText(a.Size), len(a.Blocks), format.BlocksText(a.Blocks))
	}
	return r, nil
}

// mallocOptions returns the name and the acks that `m` was given.
func mallocOptions(c *repl.Call) (o client.MallocOptions, err error) {
	if len(c.Args) > 2 { // SIZE as LABEL
		o.Name = c.Args[2].Text
	}
	if acks, ok := c.Option("--acks"); ok {
		o.Acks, err = message.ParseAcks(acks.Text)
	}
	return o, err
}

// stateText is an allocation's state, and the acks that were chosen for it.
func stateText(state string, acks message.Acks) string {
	if acks == message.AcksDefault {
		return state
	}
	return state + ", acks " + acks.String()
}

// free is `f`.
func free(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	if err := s.Heap.Free(c.Ctx, a); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Text: "freed " + a.String() + "\n", Fields: []repl.Field{{"address", a}}}, nil
}

// compareAndSwap is `cas`.
func compareAndSwap(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}

	expected, err := parseWord64(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	replacement, err := parseWord64(c.Args[2].Text)
	if err != nil {
		return repl.Result{}, err
	}

	current, swapped, err := heap(s).CompareAndSwap(c.Ctx, a, expected, replacement)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"address", a}, {"swapped", swapped}, {"current", current}, repl.ExactField("current_text", current)},
		Columns: []string{"address", "swapped", "current"},
		Rows:    [][]string{{format.Plain(a), format.Plain(swapped), format.Plain(current)}},
	}
	r.Text = fmt.Sprintf("not swapped: the current value is %d\n", current)
	if swapped {
		r.Text = "swapped\n"
	}
	return r, nil
}

// fetchAdd is `add`.
func fetchAdd(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	delta, err := parseWord64(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	if s.Tx != nil {
		return addInTransaction(s, c, a, delta)
	}

	old, err := heap(s).FetchAdd(c.Ctx, a, delta)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:    strconv.FormatUint(old, 10) + "\n",
		Fields:  []repl.Field{{"address", a}, {"old", old}, {"new", old + delta}, repl.ExactField("old_text", old), repl.ExactField("new_text", old+delta)},
		Columns: []string{"address", "old", "new"},
		Rows:    [][]string{{format.Plain(a), format.Plain(old), format.Plain(old + delta)}},
	}, nil
}

// who shows the allocation and the company of an address. A free address has only a company.
func who(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParsePosition(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}

	id, inside := a.Company() // by the address ranges; inside is false if no company's range has the address
	ctx := c.Ctx
	if from, _ := byname.From(ctx).At(a); from.Serial != 0 { // the question is about the address, not about the allocation of `_`
		ctx = byname.Begin(ctx)
	}
	found, err := s.Heap.Lookup(ctx, a)
	code := message.CodeOf(err)
	isFree := code == message.NotAllocated || code == message.AlreadyFree
	var allocation, size any // nil, and so null in JSON, unless the address is allocated
	state := "free"
	switch {
	case err == nil:
		allocation = found.Address
		size = found.Size
		state = "allocated"
		// An allocation can span several companies, so its blocks decide which one stores the address.
		for _, b := range found.Blocks {
			if a >= b.Address && uint64(a-b.Address) < b.Size {
				id = b.Company
				inside = true
			}
		}
	case inside && listing.From(c.Ctx).Skip(id): // the company is unavailable
		state = "unknown"
	case !inside || !isFree:
		return repl.Result{}, err
	}

	companies, err := s.Heap.Companies(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	i := slices.IndexFunc(companies, func(x client.Company) bool { return x.ID == id })
	if !inside || i < 0 {
		return repl.Result{}, message.Errorf(message.NotAllocated, "%s is outside the heap; run `companies` to list the address ranges", a)
	}

	x := companies[i]
	r := repl.Result{
		Fields: []repl.Field{
			{"address", a},
			{"allocation", allocation},
			{"size", size},
			{"state", state},
			{"company", x.ID},
			{"owners", format.NonNil(x.Owners)},
			{"leader", x.Leader},
			{"term", x.Term},
		},
		Narrow:  narrowWho,
		Show:    s.SizeColumn(),
		Columns: []string{"address", "allocation", "size", "state", "company", "owners", "leader", "term"},
		Rows: [][]string{{
			a.String(),
			format.Plain(allocation),
			format.Plain(size),
			stateText(state, found.Acks),
			x.ID.String(),
			format.List(x.Owners),
			format.Leader(x.Leader),
			format.Plain(x.Term),
		}},
	}
	if found.Acks != message.AcksDefault {
		r.Fields = append(r.Fields, repl.Field{"acks", found.Acks})
	}
	return r, nil
}

// filter holds the arguments of `t`.
type filter struct {
	from    message.Addr
	limit   int // 0 means all
	company *message.CompanyID
	node    *message.NodeID
	onPage  func([]message.Allocation) // sees each page of results (not of memory), without old rows, before it is filtered; may be nil
}

// parseFilter parses the arguments of `t`.
func parseFilter(s *repl.Shell, c *repl.Call) (f filter, err error) {
	args := c.Args
	switch {
	case len(args) > 1 && args[0].Text == "company":
		id, err := repl.ParseCompany(args[1].Text)
		if err != nil {
			return f, err
		}
		f.company = &id
		args = args[2:]

	case len(args) > 1 && args[0].Text == "node":
		id, err := repl.ParseNode(args[1].Text)
		if err != nil {
			return f, err
		}
		if d, err := s.Heap.Directory(c.Ctx); err == nil && d.Node(id) == nil {
			return f, message.Errorf(message.NoSuchNode, "node %s does not exist; the nodes are 0 to %d", id, len(d.Nodes)-1)
		}
		f.node = &id
		args = args[2:]

	case len(args) == 2, len(args) > 0 && !looksLikeCount(args[0].Text): // the first argument is an ADDRESS
		if f.from, err = s.ParsePosition(c, args[0]); err != nil {
			return f, err
		}
		args = args[1:]
	}

	if len(args) > 0 {
		f.limit, err = repl.ParseCount(args[0].Text)
	}
	return f, err
}

// looksLikeCount reports whether a word is a number that is too small to be an address, and is not written like one.
func looksLikeCount(w string) bool {
	n, err := message.ParseNumber(w)
	return err == nil && n < message.HeapBase && !strings.HasPrefix(strings.ToLower(w), "0x")
}

// wants reports whether any block of the allocation passes the filter.
func (f filter) wants(a message.Allocation) bool {
	if f.company == nil && f.node == nil {
		return true
	}
	return slices.ContainsFunc(a.Blocks, func(b message.Block) bool { return f.selects(b.Company, b.Nodes) })
}

// selects reports whether the blocks of a company with these owners pass the filter.
func (f filter) selects(company message.CompanyID, owners []message.NodeID) bool {
	inCompany := f.company == nil || company == *f.company
	onNode := f.node == nil || slices.Contains(owners, *f.node)
	return inCompany && onNode
}

// tableFunc lists a page of allocations, like Heap.Table.
type tableFunc func(ctx context.Context, from message.Addr, limit int) ([]client.DetailedAllocation, error)

// plainTable returns the tableFunc whose rows have no details.
func plainTable(s *repl.Shell) tableFunc {
	return func(ctx context.Context, from message.Addr, limit int) ([]client.DetailedAllocation, error) {
		page, err := s.Heap.Table(ctx, from, limit)
		return format.Map(page, func(a message.Allocation) (row client.DetailedAllocation) {
			row.Allocation = a
			return row
		}), err
	}
}

// eachAllocation calls do for every allocation that matches f.
func eachAllocation(s *repl.Shell, c *repl.Call, f filter, do func(message.Allocation) error) error {
	return eachRow(c, plainTable(s), f, func(a client.DetailedAllocation) error { return do(a.Allocation) })
}

// eachRow calls do for every row of table that matches f. Each request has its own timeout, because a page may need many companies.
func eachRow(c *repl.Call, table tableFunc, f filter, do func(client.DetailedAllocation) error) error {
	// Tell the listing which companies matter, so that an outage of the others does not make it incomplete.
	l := listing.From(c.Ctx)
	l.Only = func(c message.Company) bool { return f.selects(c.ID, c.OwnerNodes()) }

	listed := 0
	for from := f.from; ; {
		limit := repl.PageRows
		if f.limit > 0 && f.company == nil && f.node == nil { // without a filter every row counts, so fetch no more than is needed
			limit = min(limit, f.limit-listed)
		}
		page, err := table(c.Ctx, from, limit)
		if err != nil {
			return err
		}
		if f.onPage != nil {
			f.onPage(currentAllocations(page))
		}

		for _, a := range page {
			if !f.wants(a.Allocation) {
				continue
			}
			if err := do(a); err != nil {
				return err
			}
			listed++
			if listed == f.limit {
				l.EndAt(a.Address) // companies beyond the last row are not missing from the result, even if they are down
				return nil
			}
		}

		if len(page) < limit {
			return nil
		}
		from = page[len(page)-1].Address + 1
		c.Progress.Set("%s", plural.Count(listed, "allocation"))
	}
}

var (
	tableColumns = []string{"address", "size", "blocks", "state"}
	tableRight   = []bool{false, true}
)

func tableRow(s *repl.Shell, a message.Allocation) []string {
	if s.Output == "csv" {
		return []string{a.Address.String(), format.Plain(a.Size), format.Plain(a.Blocks), a.State.String()}
	}
	state := stateText(a.State.String(), a.Acks)
	return []string{a.Address.String(), format.Plain(a.Size), format.BlocksText(a.Blocks), state}
}

// listAllocations is `t`. It prints allocations, with columns for their leases and names if there are any.
func listAllocations(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	f, err := parseFilter(s, c)
	if err != nil {
		return repl.Result{}, err
	}

	l := repl.Listing[allocationRow]{
		Name:    "allocation",
		Columns: tableColumns,
		Right:   tableRight,
		Show:    s.SizeColumn(),
		Row:     func(a allocationRow) []string { return tableRow(s, a.Allocation) },
	}
	table := plainTable(s)
	view, err := newHeapView(s, c, f) // first, because it spares the other requests from waiting for what is down
	if err != nil {
		return repl.Result{}, err
	}
	if view != nil {
		table = view.heap.DetailedTable
		l.Row = view.cells
		l.Paint = view.paint
		l.Key = view.key
	}
	atPrompt := view != nil && s.Options.Interactive

	leases, leasesErr := fetchLeases(s, c)
	if len(leases.all) > 0 {
		otherCells := l.Row
		l.Columns = append(slices.Clone(l.Columns), "leases")
		l.Row = func(a allocationRow) []string { return append(otherCells(a), leaseSummary(a.Leases)) }
	}

	// Names are fetched for one page of allocations at a time.
	var names map[message.Addr]string
	var namesErr error
	if hasNames(s, c) {
		f.onPage = func(page []message.Allocation) { names, namesErr = namesOf(s, c, page) }
		otherCells := l.Row
		l.Columns = append(slices.Clone(l.Columns), "name")
		l.Row = func(a allocationRow) []string { return append(otherCells(a), a.nameText()) }
	}

	var count int
	var bytes uint64
	r, _, err := repl.Stream(s, l, func(do func(allocationRow) error) error {
		return eachRow(c, table, f, func(a client.DetailedAllocation) error {
			count++
			bytes += a.Size
			a.Blocks = format.Blocks(a.Allocation)
			row := allocationRow{Allocation: a.Allocation, Name: a.Name, old: a.Old != nil}
			row.Handle = message.Handle{} // only `_` needs it
			if !row.old || atPrompt {     // in a script, `_` must not stand for an allocation that may be gone
				s.SetListed(a.HandleOrAddress())
			}
			if !row.old {
				leasesErr = cmp.Or(leasesErr, leases.check(a.Allocation)) // keeps the first reason why leases may be missing
				row.Name = cmp.Or(names[a.Address], a.Name)
				row.NameUnknown = row.Name == "" && namesErr != nil
				row.Leases = leases.overlapping(a.Allocation)
			}

			if view == nil {
				return do(row)
			}
			return view.show(a, row, do)
		})
	})

	if err != nil || s.Output != "table" {
		return r, err
	}
	if incomplete := listing.From(c.Ctx).Err() != nil; incomplete && atPrompt && count > 0 {
		s.KeepReference() // the command will count as failed, but the user has seen the row that `_` stands for
	}

	total := plural.Count(count, "allocation") + ", " + message.SizeText(bytes) + totalScope(c) + missingLeasesNote(leasesErr)
	if view == nil {
		r.Note = total
		return r, nil
	}
	// A Note would appear only after the pager has exited, too late to explain the rows.
	_, err = fmt.Fprintln(s.Console, tty.Fold(repl.Escape(total+view.notes()), s.Console.Width()))
	return r, err
}

// currentAllocations returns the allocations of a page that are not old.
func currentAllocations(page []client.DetailedAllocation) (all []message.Allocation) {
	for _, a := range page {
		if a.Old == nil {
			all = append(all, a.Allocation)
		}
	}
	return all
}

// totalScope qualifies the total of an incomplete listing.
func totalScope(c *repl.Call) string {
	if listing.From(c.Ctx).Err() != nil {
		return " listed; the total is unknown"
	}
	return ""
}

// addInTransaction is `add` in a transaction. It reads nothing, so it cannot conflict.
func addInTransaction(s *repl.Shell, c *repl.Call, a message.Addr, delta uint64) (repl.Result, error) {
	err := s.Tx.Do(true, func(tx repl.Transaction) error { return tx.Add(c.Ctx, a, delta) })
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("added %s to %s\n", c.Args[1].Text, a),
		Fields: []repl.Field{{"address", a}, {"delta", c.Args[1].Text}},
	}, nil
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
var narrowWho = []func(*format.Layout){moveAllocationToFooter}

func moveAllocationToFooter(l *format.Layout) {
	start := l.Remove("allocation")[0]
	size := l.Remove("size")[0]
	if start != "" {
		l.Footer = append(l.Footer, fmt.Sprintf("in the allocation of %s at %s", size, start))
	}
}

// acksWords are the choices of --acks.
const acksWords = "majority|all"
