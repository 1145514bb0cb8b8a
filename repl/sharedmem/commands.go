package sharedmem

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func mapVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:           "map",
			Forms:          []string{"LABEL SIZE", "ADDRESS", "accept ADDRESS"},
			Run:            mapMemory,
			Sets:           mapSets,
			Effects:        []repl.Effect{repl.Unprovable},
			NoAbbreviation: true,
			Does:           "share memory between programs on any nodes",
			Each: []string{
				"create a shared memory region and print its address",
				"share an existing allocation of at least 4 KiB",
				"accept older contents for pages that were lost",
			},
			More: "Programs open a shared memory region by name: with dm_open in C, mem.Open in Go, or shm_open under " +
				"`dmalloc run --shm`. It remains an ordinary allocation, so `r`, `w`, `add` and `cas` see the programs' " +
				"writes, and programs see changes made by those commands. See docs/programs.md.",
			Examples: []string{"map counters 64KiB", "map 0x500000001000", "map accept 0x500000001000"},
		},
		{
			Name:           "unmap",
			Forms:          []string{"ADDRESS"},
			Run:            unmap,
			Effects:        []repl.Effect{repl.Unprovable},
			Long:           true,
			NoAbbreviation: true,
			Does:           "flush a shared memory region and stop sharing it",
			More: "The allocation is not freed. The command fails while any program has the memory mapped. A shared memory " +
				"region is unmapped automatically ten seconds after its last program detaches, or at once if it is " +
				"unlinked.",
			Examples: []string{"unmap 0x500000001000"},
		},
		{
			Name:           "maps",
			Forms:          []string{""},
			Run:            repl.Partial(listMaps),
			Effects:        []repl.Effect{repl.NoChange},
			NoAbbreviation: true,
			Does:           "list shared memory regions and program heaps",
			More: "The \"home\" column is the node that coordinates a region's pages, or that runs the program. The \"here\" " +
				"and \"elsewhere\" columns show how much is stored on that node and on other nodes. The \"lost\" column " +
				"covers pages whose latest contents may be on a machine that is down or unreachable. Programs on a dead " +
				"node keep running, but are not listed.",
			Examples: []string{"maps"},
		},
		{
			Name:           "page",
			Forms:          []string{"ADDRESS"},
			Run:            sharedPage,
			Effects:        []repl.Effect{repl.NoChange},
			NoAbbreviation: true,
			Does:           "show which nodes hold a shared memory page",
			More: "The version increases each time the page moves between nodes. The \"faults\" column counts how often a " +
				"program had to wait for the page.",
			Examples: []string{"page 0x500000001000"},
		},
		{
			Name:           "hot",
			Forms:          []string{""},
			Run:            repl.Partial(hot),
			Effects:        []repl.Effect{repl.NoChange},
			NoAbbreviation: true,
			Does:           "list the most contended shared memory pages",
			More: "It lists the ten pages that move between nodes most often. For each writer, it shows the offset in the " +
				"page, the program, the process and the thread.",
			Examples: []string{"hot"},
		},
	}
}

// mapSets tells the shell in advance which reference a `map` command will set: `_` for the forms that print an address. If the
// command then fails, the shell unsets `_`.
func mapSets(_ *repl.Shell, c *repl.Command) repl.Reference {
	if isAccept(c.Args) {
		return repl.NoReference
	}
	return repl.LastAddress
}

// isAccept reports whether the arguments are those of `map accept`.
func isAccept(args []repl.Word) bool {
	return len(args) > 1 && strings.EqualFold(args[0].Text, "accept") && !args[0].Quoted
}

// mapMemory is the command `map`.
func mapMemory(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var m message.Mapped
	var err error
	first := c.Args[0]
	switch {
	case len(c.Args) == 1: // map ADDRESS
		if first.IsLastAddress() { // the word is `_`
			s.KeepReference() // `map _` would set `_` to the same address, so a failure need not unset it
		}
		m.Address, err = s.ParseAddress(c, first)
		if err == nil {
			m, err = s.Options.Heap.MapAt(c.Ctx, m.Address)
		}
	case isAccept(c.Args): // map accept ADDRESS
		return withMemory(s, c, c.Args[1], s.Options.Heap.AcceptLoss, "%s continues with the surviving contents of its pages\n")
	default: // map LABEL SIZE
		m.Size, err = message.ParseSize(c.Args[1].Text)
		if err == nil {
			m, err = s.Options.Heap.Map(c.Ctx, first.Text, m.Size)
		}
	}
	if err != nil {
		return repl.Result{}, err
	}

	x, err := s.Heap.Lookup(c.Ctx, m.Address) // for its handle
	if err != nil {
		return repl.Result{}, err
	}
	s.SetLast(x.HandleOrAddress())
	return repl.Result{
		Text:   m.Address.String() + "\n",
		Fields: []repl.Field{{"name", m.Name}, {"address", m.Address}, {"size", m.Size}},
	}, nil
}

// unmap is the command `unmap`.
func unmap(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return withMemory(s, c, c.Args[0], s.Options.Heap.Unmap, "unmapped %s; all its contents are in the replicated log\n")
}

// withMemory applies do to the address that w names. template is the text of the result, with %s for the address.
func withMemory(
	s *repl.Shell, c *repl.Call, w repl.Word, do func(context.Context, message.Addr) error, template string,
) (repl.Result, error) {
	a, err := s.ParseAddress(c, w)
	if err == nil {
		err = do(c.Ctx, a)
	}
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Text: fmt.Sprintf(template, a), Fields: []repl.Field{{"address", a}}}, nil
}

// listMaps is the command `maps`.
func listMaps(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	all, err := s.Options.Heap.Maps(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"memories", format.NonNil(all)}},
		Columns: []string{"memory", "address", "kind", "home", "size", "here", "elsewhere", "lost", "programs"},
		Right:   []bool{false, false, false, true, true, true, true, true, false},
		Show:    format.Sizes(message.RoughSize, "size", "here", "elsewhere", "lost"),
		Empty:   "nothing is mapped; create a shared memory with `map NAME SIZE`, or start a program with `dmalloc run`",
	}

	var notes []string
	for _, m := range all {
		label := m.Name
		if isJobHeap(m) { // it never had a name
			label = "(dm_malloc)"
		}
		r.Rows = append(r.Rows, []string{
			label,
			m.Address.String(),
			m.Kind,
			m.Home.String(),
			format.Plain(m.Size),
			format.Plain(m.Here),
			format.Plain(m.Elsewhere),
			format.Plain(m.Lost),
			programsOf(m),
		})
		if note := noteOn(m); note != "" {
			notes = append(notes, note)
		}
	}
	r.Note = strings.Join(notes, "; ")
	return r, nil
}

// isJobHeap reports whether m is the region from which the ranks of a parallel program (a job) allocate with dm_malloc. Such a
// region is marked by a prefix in the field Unlinked, which otherwise names the program that has unlinked the region.
func isJobHeap(m message.Mapped) bool { return strings.HasPrefix(m.Unlinked, message.ArenaPrefix) }

// noteOn returns what `maps` says about a memory below its table, if anything.
func noteOn(m message.Mapped) string {
	name := cmp.Or(m.Name, m.Address.String())
	switch {
	case m.Lost > 0 && isJobHeap(m):
		return fmt.Sprintf("the job's heap at %s has lost pages, and is freed about 20 s after the end of the job", name)
	case m.Lost > 0 && m.Kind == message.SharedMemory:
		return fmt.Sprintf("run `map accept %s` to continue without the lost data", name)
	case m.Unlinked != "" && !isJobHeap(m):
		return fmt.Sprintf("%s unlinked %s, which will be freed when its last program detaches", m.Unlinked, name)
	case m.Copies == 1: // a program's private heap, of which some remote page has no second copy
		return fmt.Sprintf("pages of %s are stored on only one other node", programsOf(m))
	}
	return ""
}

// programsOf lists the first few programs that use a region.
func programsOf(m message.Mapped) string {
	const maxListed = 4
	var words []string
	for i, p := range m.Programs {
		if i == maxListed {
			return fmt.Sprintf("%s and %d more", strings.Join(words, ", "), len(m.Programs)-maxListed)
		}
		words = append(words, fmt.Sprintf("%s (%d)", p.Name, p.Pid))
		if p.Node != m.Home {
			words[i] += " on node " + p.Node.String()
		}
	}
	return strings.Join(words, ", ")
}

// sharedPage is the command `page`.
func sharedPage(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var p client.SharedPage
	a, err := s.ParseAddress(c, c.Args[0])
	if err == nil {
		p, err = s.Options.Heap.Page(c.Ctx, a)
	}
	if err != nil {
		return repl.Result{}, err
	}

	state := p.State
	if len(p.Holders) > 0 {
		state += " at " + format.List(p.Holders)
	}
	return repl.Result{
		Fields:  []repl.Field{{"page", p}},
		Columns: []string{"page", "memory", "home", "state", "version", "faults", "changes_hands", "wait_p50"},
		Right:   []bool{false, false, true, false, true, true, true, true},
		// On a narrow terminal, move the first two columns below the table.
		Narrow: []func(*format.Layout){func(l *format.Layout) {
			page := l.Remove("page")[0]
			memory := l.Remove("memory")[0]
			l.Footer = append(l.Footer, "page "+page+" of "+memory)
		}},
		Rows: [][]string{{
			p.Address.String(),
			p.Memory,
			p.Home.String(),
			state,
			format.Plain(p.Version),
			format.Plain(p.Faults),
			format.Plain(p.Rate) + "/s", // how often the page moves between nodes
			(time.Duration(p.WaitUS) * time.Microsecond).String(),
		}},
	}, nil
}

// hot is the command `hot`. It lists the contended pages, and infers the likely cause from where they are written.
func hot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	all, err := s.Options.Heap.Hot(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"pages", format.NonNil(all)}},
		Columns: []string{"page", "changes_hands", "writers", "advice"},
		Right:   []bool{false, true, false, false},
		Empty:   "no contended pages",
	}
	for _, p := range all {
		var writers []string
		words := map[int]bool{} // the 8-byte words of the page that are written
		for _, u := range p.Uses {
			if u.Writer != "" {
				writers = append(writers, fmt.Sprintf("node %s +%d (%s)", u.Node, u.Offset, u.Writer))
				words[u.Offset/8] = true
			}
		}

		// The default is for a single writer, whose page keeps moving because others read it.
		advice := "one writer and polling readers: make the readers wait in dm_wait"
		if len(words) > 1 {
			advice = "false sharing: place the variables 4096 bytes apart"
		} else if len(writers) > 1 {
			advice = "all nodes write one word: give each node its own page"
		}
		r.Rows = append(r.Rows, []string{p.Address.String(), format.Plain(p.Rate) + "/s", strings.Join(writers, ", "), advice})
	}
	return r, nil
}
