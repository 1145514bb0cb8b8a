package leases

import (
	"fmt"
	"time"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// leaseVerbs returns the commands that manage leases. The holder is always the node that the shell is connected to.
func leaseVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:    "lease",
			Forms:   []string{"ADDRESS r|w [LENGTH]"},
			Run:     lease,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "let this node cache a block for reads or writes",
			More: "While the lease lasts, this shell reads the block from the node's local memory. A conflicting request " +
				"waits until the lease is released or expires. " +
				"A lease covers whole pages, including any other allocations on them. It is not renewed automatically; " +
				"taking a new lease replaces the old one. The default LENGTH is 10s.",
			Examples: []string{"lease 0x500000001000 w", "lease _ r 30s", "lease _ w 500ms"},
		},
		{
			Name:     "release",
			Forms:    []string{"ADDRESS"},
			Run:      release,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "release this node's lease on the page at ADDRESS",
			More:     "Any cached writes under the lease are flushed first.",
			Examples: []string{"release 0x500000001000", "release _"},
		},
		{
			Name:    "leases",
			Forms:   []string{""},
			Run:     repl.Partial(leases),
			Effects: []repl.Effect{repl.NoChange},
			Does:    "list the leases, their holders and time left",
			More: "The list comes from the leader of each company. ms_left is an upper bound on the remaining time. An " +
				"allocation that spans several companies has one lease for each block, listed at the block's address " +
				"within its company.",
			Examples: []string{"leases"},
		},
		{
			Name:    "sync",
			Forms:   []string{"[ADDRESS]"},
			Run:     syncBack,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "flush the writes that this node has cached",
			More: "With ADDRESS, only the block that contains it is flushed. Writes are cached only under a lease, in a " +
				"cluster started with --write-back; `w` then prints \"(write-back)\". Cached writes are lost if the node " +
				"fails.",
			Examples: []string{"sync", "sync 0x500000001000"},
		},
	}
}

// The columns of a table of leases, and which of them are right-aligned.
var (
	leaseColumns = []string{"address", "size", "mode", "token", "holder", "ms_left"}
	leaseRight   = []bool{false, true, false, true, true, true}
)

func leaseRow(l message.Lease) []string {
	return []string{
		l.Address.String(),
		format.Plain(l.Size),
		l.Mode,
		format.Plain(l.Token),
		l.Holder.String(),
		format.Plain(l.LeftMS),
	}
}

// lease is the command `lease`.
func lease(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	mode := c.Args[1].Text
	if mode != "r" && mode != "w" {
		return repl.Result{}, c.Usage("invalid lease mode %s: expected r or w", message.Quote(mode))
	}
	var length time.Duration // 0 selects the default
	if len(c.Args) > 2 {
		if length, err = parseLength(c.Args[2].Text); err != nil {
			return repl.Result{}, err
		}
	}

	l, err := s.Options.Heap.Lease(c.Ctx, a, mode, length)
	if err != nil {
		return repl.Result{}, err
	}

	r := leaseResult(l)
	r.Columns = leaseColumns
	r.Right = leaseRight
	r.Rows = [][]string{leaseRow(l)}
	r.Show = s.SizeColumn()
	if l.WriteBack {
		r.Note = "node " + l.Holder.String() + " caches writes under this lease; they are lost if the node fails before `sync` flushes them"
	}
	return r, nil
}

// leaseResult returns the JSON fields of a lease.
func leaseResult(l message.Lease) repl.Result {
	r := repl.Result{Fields: []repl.Field{
		{"address", l.Address},
		{"size", l.Size},
		{"mode", l.Mode},
		{"token", l.Token},
		{"holder", l.Holder},
		{"ms_left", l.LeftMS},
		{"company", l.Company},
	}}
	if l.WriteBack {
		r.Fields = append(r.Fields, repl.Field{"write_back", true})
	}
	return r
}

// parseLength parses the duration of a lease.
func parseLength(w string) (time.Duration, error) {
	const maxLease = message.MaxLease * time.Millisecond
	d, err := message.ParseDuration(w)
	switch {
	case err != nil || d < time.Millisecond:
		return 0, message.Errorf(message.InvalidArgument,
			"invalid lease length %s: expected a duration from 1ms to %v, such as 500ms or 10s", message.Quote(w), maxLease)
	case d > maxLease:
		return 0, message.Errorf(message.InvalidArgument,
			"lease length %s exceeds the limit of %v; take a shorter lease and renew it before it expires",
			message.Quote(w), maxLease)
	}
	return d, nil
}

// release is the command `release`.
func release(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	l, err := s.Options.Heap.Release(c.Ctx, a)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text: fmt.Sprintf("released %s at %s\n", message.SizeText(l.Size), l.Address),
		Fields: []repl.Field{
			{"address", l.Address},
			{"size", l.Size},
			{"mode", l.Mode},
			{"token", l.Token},
			{"holder", l.Holder},
		},
	}, nil
}

// leases is the command `leases`.
func leases(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	all, err := s.Heap.Leases(c.Ctx)
	if err != nil && len(all) == 0 {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"leases", format.NonNil(all)}},
		Columns: leaseColumns,
		Right:   leaseRight,
		Show:    s.SizeColumn(),
		Empty:   "no leases",
	}
	for _, l := range all {
		r.Rows = append(r.Rows, leaseRow(l))
	}
	if err != nil { // show the leases of the companies that replied
		err = s.Explain(c.Ctx, err) // words it for the user
		r.Failure = message.Errorf(message.CodeOf(err), "the list of leases is incomplete: %v", err)
	}
	return r, nil
}

// syncBack is the command `sync`, which flushes the node's write-back cache.
func syncBack(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var a message.Addr // 0 selects all blocks
	if len(c.Args) > 0 {
		var err error
		if a, err = s.ParseAddress(c, c.Args[0]); err != nil {
			return repl.Result{}, err
		}
		if a == 0 { // Sync would take it for all blocks
			return repl.Result{}, message.Errorf(message.InvalidArgument,
				"0x0 is not allocated; run `sync` without an address to flush everything")
		}
	}

	n, err := s.Options.Heap.Sync(c.Ctx, a)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Text: "wrote back " + message.SizeText(n) + "\n", Fields: []repl.Field{{"bytes", n}}}, nil
}
