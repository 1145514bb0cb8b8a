package repl

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func mapVerbs() []verb {
	return []verb{
		{name: "map", forms: []string{"LABEL SIZE", "ADDRESS", "accept ADDRESS"}, run: (*Shell).mapMemory, effects: []effect{unprovable}, whole: true,
			does: "share memory between programs on any nodes",
			each: []string{
				"create a shared memory region and print its address",
				"share an existing allocation of at least 4 KiB",
				"accept older contents for pages that were lost",
			},
			more:     "Programs open a shared memory region by name: with dm_open in C, mem.Open in Go, or shm_open under `dmalloc run --shm`. It remains an ordinary allocation, so `r`, `w`, `add` and `cas` see the programs' writes, and programs see changes made by those commands. See docs/programs.md.",
			examples: []string{"map counters 64KiB", "map 0x500000001000", "map accept 0x500000001000"}},
		{name: "unmap", forms: []string{"ADDRESS"}, run: (*Shell).unmap, effects: []effect{unprovable}, whole: true,
			does:     "flush a shared memory region and stop sharing it",
			more:     "The allocation is not freed. The command fails while any program has the memory mapped. A shared memory region is unmapped automatically ten seconds after its last program detaches.",
			examples: []string{"unmap 0x500000001000"}},
		{name: "maps", forms: []string{""}, run: (*Shell).maps, effects: []effect{noChange}, whole: true,
			does:     "list shared memory regions and program heaps",
			more:     "The \"home\" column is the node that coordinates a region's pages, or that runs the program. The \"here\" and \"elsewhere\" columns show how much is stored on that node and on other nodes. The \"lost\" column covers pages whose latest contents may be on a machine that is down or unreachable. Programs on a dead node keep running, but are not listed.",
			examples: []string{"maps"}},
		{name: "page", forms: []string{"ADDRESS"}, run: (*Shell).sharedPage, effects: []effect{noChange}, whole: true,
			does:     "show which nodes hold a shared memory page",
			more:     "The version increases each time the page moves between nodes. The \"faults\" column counts how often a program had to wait for the page.",
			examples: []string{"page 0x500000001000"}},
		{name: "hot", forms: []string{""}, run: (*Shell).hot, effects: []effect{noChange}, whole: true,
			does:     "list the most contended shared memory pages",
			more:     "It lists the ten pages that move between nodes most often. For each writer, it shows the offset in the page, the program, the process and the thread.",
			examples: []string{"hot"}},
	}
}

func (s *Shell) mapMemory(c *call) (result, error) {
	var m message.Mapped
	var err error
	switch first := c.args[0]; {
	case len(c.args) == 1:
		if m.Address, err = s.parseAddress(c, first); err == nil {
			m, err = s.sharedmemHeap().MapAt(c.ctx, m.Address)
		}
	case strings.EqualFold(first.text, "accept") && !first.quoted:
		return s.withMemory(c, c.args[1], s.sharedmemHeap().AcceptLoss, "%s continues with the surviving contents of its pages\n")
	default:
		if m.Size, err = message.ParseSize(c.args[1].text); err == nil {
			m, err = s.sharedmemHeap().Map(c.ctx, first.text, m.Size)
		}
	}
	if err != nil {
		return result{}, err
	}
	s.printed(m.Address)
	return result{text: m.Address.String() + "\n", fields: []field{{"name", m.Name}, {"address", m.Address}, {"size", m.Size}}}, nil
}

func (s *Shell) unmap(c *call) (result, error) {
	return s.withMemory(c, c.args[0], s.sharedmemHeap().Unmap, "unmapped %s; all its contents are in the replicated log\n")
}

func (s *Shell) withMemory(c *call, w word, do func(context.Context, message.Addr) error, format string) (result, error) {
	a, err := s.parseAddress(c, w)
	if err == nil {
		err = do(c.ctx, a)
	}
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf(format, a), fields: []field{{"address", a}}}, nil
}

func (s *Shell) maps(c *call) (result, error) {
	all, err := s.sharedmemHeap().Maps(c.ctx)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"memories", format.NonNil(all)}}, columns: []string{"memory", "address", "kind", "home", "size", "here", "elsewhere", "lost", "programs"},
		right: []bool{false, false, false, true, true, true, true, true, false}, show: format.Sizes(message.RoughSize, "size", "here", "elsewhere", "lost"),
		empty: "nothing is mapped; create a shared memory with `map NAME SIZE`, or start a program with `dmalloc run`"}
	var notes []string
	for _, m := range all {
		r.rows = append(r.rows, []string{m.Name, m.Address.String(), m.Kind, m.Home.String(), format.Plain(m.Size), format.Plain(m.Here), format.Plain(m.Elsewhere), format.Plain(m.Lost), programsOf(m)})
		switch name := cmp.Or(m.Name, m.Address.String()); {
		case m.Lost > 0 && m.Kind == message.SharedMemory:
			notes = append(notes, fmt.Sprintf("run `map accept %s` to continue without the lost data", name))
		case m.Unlinked != "":
			notes = append(notes, fmt.Sprintf("%s unlinked %s, which will be freed when its last program detaches", m.Unlinked, name))
		case m.Copies == 1:
			notes = append(notes, fmt.Sprintf("pages of %s are stored on only one other node", programsOf(m)))
		}
	}
	r.note = strings.Join(notes, "; ")
	return r, nil
}

func programsOf(m message.Mapped) string {
	const most = 4
	var words []string
	for i, p := range m.Programs {
		if i == most {
			return fmt.Sprintf("%s and %d more", strings.Join(words, ", "), len(m.Programs)-most)
		}
		if words = append(words, fmt.Sprintf("%s (%d)", p.Name, p.Pid)); p.Node != m.Home {
			words[i] += " on node " + p.Node.String()
		}
	}
	return strings.Join(words, ", ")
}

func (s *Shell) sharedPage(c *call) (result, error) {
	var p client.SharedPage
	a, err := s.parseAddress(c, c.args[0])
	if err == nil {
		p, err = s.sharedmemHeap().Page(c.ctx, a)
	}
	if err != nil {
		return result{}, err
	}
	state := p.State
	if len(p.Holders) > 0 {
		state += " at " + format.List(p.Holders)
	}
	return result{fields: []field{{"page", p}}, columns: []string{"page", "memory", "home", "state", "version", "faults", "changes_hands", "wait_p50"},
		right: []bool{false, false, true, false, true, true, true, true},
		rows: [][]string{{p.Address.String(), p.Memory, p.Home.String(), state, format.Plain(p.Version), format.Plain(p.Faults), format.Plain(p.Rate) + "/s",
			(time.Duration(p.WaitUS) * time.Microsecond).String()}}}, nil
}

func (s *Shell) hot(c *call) (result, error) {
	all, err := s.sharedmemHeap().Hot(c.ctx)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"pages", format.NonNil(all)}}, columns: []string{"page", "changes_hands", "writers", "advice"},
		right: []bool{false, true, false, false}, empty: "no contended pages"}
	for _, p := range all {
		var writers []string
		words := map[int]bool{}
		for _, u := range p.Uses {
			if u.Writer != "" {
				writers, words[u.Offset/8] = append(writers, fmt.Sprintf("node %s +%d (%s)", u.Node, u.Offset, u.Writer)), true
			}
		}
		advice := "one writer and polling readers: make the readers wait in dm_wait"
		if len(words) > 1 {
			advice = "false sharing: place the variables 4096 bytes apart"
		} else if len(writers) > 1 {
			advice = "all nodes write one word: give each node its own page"
		}
		r.rows = append(r.rows, []string{p.Address.String(), format.Plain(p.Rate) + "/s", strings.Join(writers, ", "), advice})
	}
	return r, nil
}
