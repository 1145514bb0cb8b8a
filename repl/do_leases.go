package repl

import (
	"fmt"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// leaseVerbs are the commands about leases. The holder is always the node that the shell is on.
func leaseVerbs() []verb {
	return []verb{
		{name: "lease", forms: []string{"ADDRESS r|w [LENGTH]"}, run: (*Shell).lease, effects: []effect{noChange},
			does: "let this node cache a block for reads or writes",
			more: "While the lease lasts, this shell reads the block from the node's local memory. A conflicting request waits until the lease is released or expires. " +
				"A lease covers whole pages, including any other allocations on them. It is not renewed automatically; taking a new lease replaces the old one. The default LENGTH is 10s.",
			examples: []string{"lease 0x500000001000 w", "lease _ r 30s", "lease _ w 500ms"}},
		{name: "release", forms: []string{"ADDRESS"}, run: (*Shell).release, effects: []effect{noChange},
			does:     "release this node's lease on the page at ADDRESS",
			more:     "Any cached writes under the lease are flushed first.",
			examples: []string{"release 0x500000001000", "release _"}},
		{name: "leases", forms: []string{""}, run: (*Shell).leases, effects: []effect{noChange},
			does:     "list the leases, their holders and time left",
			more:     "The list comes from the leader of each company. ms_left is an upper bound on the remaining time. An allocation that spans several companies has one lease for each block, listed at the block's address within its company.",
			examples: []string{"leases"}},
		{name: "sync", forms: []string{"[ADDRESS]"}, run: (*Shell).syncBack, effects: []effect{noChange},
			does:     "flush the writes that this node has cached",
			more:     "With ADDRESS, only the block that contains it is flushed. Writes are cached only under a lease, in a cluster started with --write-back; `w` then prints \"(write-back)\". Cached writes are lost if the node fails.",
			examples: []string{"sync", "sync 0x500000001000"}},
	}
}

var (
	leaseColumns = []string{"address", "size", "mode", "token", "holder", "ms_left"}
	leaseRight   = []bool{false, true, false, true, true, true}
)

func leaseRow(l message.Lease) []string {
	return []string{l.Address.String(), format.Plain(l.Size), l.Mode, format.Plain(l.Token), l.Holder.String(), format.Plain(l.LeftMS)}
}

func (s *Shell) lease(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	mode := c.args[1].text
	if mode != "r" && mode != "w" {
		return result{}, c.usage("invalid lease mode %s: expected r or w", message.Quote(mode))
	}
	var length time.Duration
	if len(c.args) > 2 {
		if length, err = parseLength(c.args[2].text); err != nil {
			return result{}, err
		}
	}
	l, err := s.leasesHeap().Lease(c.ctx, a, mode, length)
	if err != nil {
		return result{}, err
	}
	r := leaseResult(l)
	r.columns, r.right, r.rows, r.show = leaseColumns, leaseRight, [][]string{leaseRow(l)}, s.sizeColumn()
	if l.WriteBack {
		r.note = "node " + l.Holder.String() + " caches writes under this lease; they are lost if the node fails before `sync` flushes them"
	}
	return r, nil
}

// leaseResult is a lease as JSON has it.
func leaseResult(l message.Lease) result {
	r := result{fields: []field{{"address", l.Address}, {"size", l.Size}, {"mode", l.Mode}, {"token", l.Token}, {"holder", l.Holder},
		{"ms_left", l.LeftMS}, {"company", l.Company}}}
	if l.WriteBack {
		r.fields = append(r.fields, field{"write_back", true})
	}
	return r
}

// parseLength reads how long a lease shall last.
func parseLength(w string) (time.Duration, error) {
	const most = message.MaxLease * time.Millisecond
	d, err := time.ParseDuration(w)
	switch {
	case err != nil || d < time.Millisecond:
		return 0, message.Errorf(message.InvalidArgument, "invalid lease length %s: expected a duration from 1ms to %v, such as 500ms or 10s", message.Quote(w), most)
	case d > most:
		return 0, message.Errorf(message.InvalidArgument, "lease length %s exceeds the limit of %v; take a shorter lease and renew it before it expires", message.Quote(w), most)
	}
	return d, nil
}

func (s *Shell) release(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	l, err := s.leasesHeap().Release(c.ctx, a)
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("released %s at %s\n", message.SizeText(l.Size), l.Address),
		fields: []field{{"address", l.Address}, {"size", l.Size}, {"mode", l.Mode}, {"token", l.Token}, {"holder", l.Holder}}}, nil
}

func (s *Shell) leases(c *call) (result, error) {
	all, err := s.heap.Leases(c.ctx)
	if err != nil && len(all) == 0 {
		return result{}, err
	}
	r := result{fields: []field{{"leases", format.NonNil(all)}}, columns: leaseColumns, right: leaseRight, show: s.sizeColumn(), empty: "no leases"}
	for _, l := range all {
		r.rows = append(r.rows, leaseRow(l))
	}
	if err != nil { // those of the companies that answered are shown
		err = s.explain(c.ctx, err)
		r.bad = message.Errorf(message.CodeOf(err), "the list of leases is incomplete: %v", err)
	}
	return r, nil
}

func (s *Shell) syncBack(c *call) (result, error) {
	var a message.Addr
	if len(c.args) > 0 {
		var err error
		if a, err = s.parseAddress(c, c.args[0]); err != nil {
			return result{}, err
		}
		if a == 0 {
			return result{}, message.Errorf(message.InvalidArgument, "0x0 is not allocated; run `sync` without an address to flush everything")
		}
	}
	n, err := s.leasesHeap().Sync(c.ctx, a)
	if err != nil {
		return result{}, err
	}
	return result{text: "wrote back " + message.SizeText(n) + "\n", fields: []field{{"bytes", n}}}, nil
}
