package admin

import (
	"slices"

	"dmalloc/client"
	"dmalloc/internal/command/listing"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func memoryVerb() repl.Verb {
	return repl.Verb{
		Name:    "memory",
		Forms:   []string{""},
		Run:     repl.Partial(memory),
		Effects: []repl.Effect{repl.NoChange},
		Does:    "show a breakdown of each node's memory use",
		More: "The column \"resident\" is the resident set size of the node's process, which should stay below " +
			"\"limit\". The column \"pages\" counts heap pages, up to \"heap_limit\", and \"cache\" counts pages " +
			"cached under leases, up to \"cache_limit\". The column \"other\" covers the executable, buffers and " +
			"uncollected garbage. While programs run on cluster memory, \"mapped\" shows the memory that their pages " +
			"use on the node's machine, outside the node's process. In a narrow terminal the limits appear below the " +
			"table.",
		Examples: []string{"memory"},
	}
}

// memory prints a row for each node that reports its memory use.
func memory(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	nodes, err := s.Options.Heap.Nodes(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}

	type row struct {
		Node message.NodeID `json:"node"`
		message.MemoryUse
		Mapped uint64 `json:"mapped,omitempty"`
	}
	all := []row{}

	// Choose the columns. The last two appear only if some node has a value for them.
	r := repl.Result{
		Columns: []string{"node", "resident", "limit", "pages", "heap_limit", "cache", "cache_limit"},
		Narrow:  narrowMemory,
	}
	needsColumn := func(part string) bool { return part != "pages" && part != "cache" } // those two are already listed above
	for _, p := range (message.MemoryUse{}).Parts() {
		if needsColumn(p.Name) {
			r.Columns = append(r.Columns, p.Name)
		}
	}
	spills := slices.ContainsFunc(nodes, func(n client.Node) bool {
		return n.MemoryUse != nil && n.MemoryUse.Spill > 0
	})
	if spills {
		r.Columns = append(r.Columns, "spill")
	}
	mapds := s.Options.Heap.Mapds(listing.Optional(c.Ctx)) // the paging daemons' reports, which the listing can do without
	programs := slices.ContainsFunc(nodes, func(n client.Node) bool { return mapds[n.ID].Bytes() > 0 })
	if programs {
		r.Columns = append(r.Columns, "mapped")
	}
	r.Show = format.Sizes(message.RoughSize, r.Columns[1:]...)
	for range r.Columns {
		r.Right = append(r.Right, true)
	}

	for _, n := range nodes {
		u := n.MemoryUse
		if u == nil {
			listing.From(c.Ctx).OmitNode(n.ID)
			continue
		}
		all = append(all, row{n.ID, *u, mapds[n.ID].Bytes()})

		cells := []string{
			n.ID.String(),
			format.Plain(u.Resident),
			format.Plain(u.Limit),
			format.Plain(u.Pages),
			format.Plain(u.HeapLimit),
			format.Plain(u.Cache),
			format.Plain(u.CacheLimit),
		}
		for _, p := range u.Parts() {
			if needsColumn(p.Name) {
				cells = append(cells, format.Plain(p.Bytes))
			}
		}
		if spills {
			cells = append(cells, format.Plain(u.Spill))
		}
		if programs {
			cells = append(cells, format.Plain(mapds[n.ID].Bytes()))
		}
		r.Rows = append(r.Rows, cells)

		if u.Full() {
			r.Note += "node " + n.ID.String() + " uses more memory than its limit; "
		}
	}
	if r.Note != "" {
		r.Note = r.Note[:len(r.Note)-len("; ")]
	}
	r.Fields = []repl.Field{{"memory", all}}
	return r, nil
}
