package repl

import (
	"slices"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func memoryVerb() verb {
	return verb{name: "memory", forms: []string{""}, run: (*Shell).memory, effects: []effect{noChange},
		does:     "show a breakdown of each node's memory use",
		more:     "The column \"resident\" is the resident set size of the node's process, which should stay below \"limit\". The column \"pages\" counts heap pages, up to \"heap_limit\", and \"cache\" counts pages cached under leases, up to \"cache_limit\". The column \"other\" covers the executable, buffers and uncollected garbage. While programs run on cluster memory, \"mapped\" shows the memory that their pages use on the node's machine, outside the node's process. In a narrow terminal the limits appear below the table.",
		examples: []string{"memory"}}
}

// memory is a row for each node that says what it holds.
func (s *Shell) memory(c *call) (result, error) {
	nodes, err := s.adminHeap().Nodes(c.ctx)
	if err != nil {
		return result{}, err
	}
	type row struct {
		Node message.NodeID `json:"node"`
		message.MemoryUse
		Mapped uint64 `json:"mapped,omitempty"`
	}
	all := []row{}
	r := result{columns: []string{"node", "resident", "limit", "pages", "heap_limit", "cache", "cache_limit"}, narrow: narrowMemory, empty: "no node is reachable"}
	rest := func(name string) bool { return name != "pages" && name != "cache" }
	for _, p := range (message.MemoryUse{}).Parts() {
		if rest(p.Name) {
			r.columns = append(r.columns, p.Name)
		}
	}
	spills := slices.ContainsFunc(nodes, func(n client.Node) bool { return n.MemoryUse != nil && n.MemoryUse.Spill > 0 })
	if spills {
		r.columns = append(r.columns, "spill")
	}
	mapds := s.adminHeap().Mapds(c.ctx)
	programs := slices.ContainsFunc(nodes, func(n client.Node) bool { return mapds[n.ID].Bytes() > 0 })
	if programs {
		r.columns = append(r.columns, "mapped")
	}
	r.show = format.Sizes(message.RoughSize, r.columns[1:]...)
	for range r.columns {
		r.right = append(r.right, true)
	}
	for _, n := range nodes {
		u := n.MemoryUse
		if u == nil {
			continue
		}
		all = append(all, row{n.ID, *u, mapds[n.ID].Bytes()})
		cells := []string{n.ID.String(), format.Plain(u.Resident), format.Plain(u.Limit), format.Plain(u.Pages), format.Plain(u.HeapLimit), format.Plain(u.Cache), format.Plain(u.CacheLimit)}
		for _, p := range u.Parts() {
			if rest(p.Name) {
				cells = append(cells, format.Plain(p.Bytes))
			}
		}
		if spills {
			cells = append(cells, format.Plain(u.Spill))
		}
		if programs {
			cells = append(cells, format.Plain(mapds[n.ID].Bytes()))
		}
		r.rows = append(r.rows, cells)
		if u.Full() {
			r.note += "node " + n.ID.String() + " uses more memory than its limit; "
		}
	}
	if r.note != "" {
		r.note = r.note[:len(r.note)-2]
	}
	r.fields = []field{{"memory", all}}
	return r, nil
}
