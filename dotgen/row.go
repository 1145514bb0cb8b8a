package dotgen

import (
	"math"
	"slices"

	"dmalloc/message"
)

const (
	// MaxBoxes is how many allocations are drawn as boxes; more than these are drawn in lines.
	MaxBoxes = 30
	// maxSpans is the number of allocations spanning companies that a Row keeps. It only counts the others.
	maxSpans = 64
	// maxCells bounds the cells of a Row while it is filled. Drawing merges them further.
	maxCells = 512
)

// Row summarizes the allocations whose home is one company. Its size is bounded however many are added, because it merges neighbouring
// cells: the smallest first, and named ones last.
type Row struct {
	Partly bool // there are more allocations than were added

	names map[message.Addr]string
	count int
	bytes uint64
	last  message.Addr
	first []message.Allocation // all of them, up to MaxBoxes + 1
	cells []cell
	spans []message.Allocation // those that reach into other companies
}

// cell is one block, or several neighbours.
type cell struct {
	from, to message.Addr // address range; to is exclusive
	bytes    uint64       // in blocks
	count    int          // of blocks
	name     string       // of the first block that has one
	names    int          // blocks with a name
	state    message.State
	span     *message.Allocation // of which this is a part
	part     int                 // index in span's blocks
	away     bool                // the home of its allocation is another company
}

// NewRow returns an empty row. names are the cluster's allocation names.
func NewRow(names []message.Name) *Row {
	r := &Row{names: map[message.Addr]string{}}
	for _, n := range names {
		r.names[n.Address] = n.Name
	}
	return r
}

// Add adds the next allocation. Allocations must arrive in address order; a repeated or earlier address is ignored.
func (r *Row) Add(a message.Allocation) { r.AddNamed(a, r.names[a.Address]) }

// AddNamed is Add for an allocation whose name NewRow was not given. The row keeps only the names that it can show.
func (r *Row) AddNamed(a message.Allocation, name string) {
	if r.count > 0 && a.Address <= r.last {
		return
	}
	r.last = a.Address
	r.count++
	r.bytes += a.Size
	if name != "" && (len(r.first) <= MaxBoxes || len(a.Blocks) > 1 && len(r.spans) < maxSpans) {
		r.names[a.Address] = name
	}
	if len(r.first) <= MaxBoxes {
		r.first = append(r.first, a)
	}
	home := sortedBlocks(&a)[0]
	c := cell{from: a.Address, to: a.Address + message.Addr(home.Size), bytes: home.Size, count: 1, name: name, state: a.State}
	if c.name != "" {
		c.names = 1
	}
	if len(a.Blocks) > 1 {
		whole := a
		whole.Blocks = sortedBlocks(&a)
		c.span = &whole
		if len(r.spans) < maxSpans {
			r.spans = append(r.spans, whole)
		}
	}
	r.cells = append(r.cells, c)
	if len(r.cells) >= maxCells {
		r.cells = fold(r.cells, maxCells/2)
	}
}

// fold merges neighbours until at most the given number of cells remain. It always merges the pair with the fewest bytes, so large or named
// blocks stay visible, and runs of small blocks form cells of similar size.
func fold(cells []cell, maxCells int) []cell {
	cells = slices.Clone(cells)
	for len(cells) > max(maxCells, 1) {
		best, bestCost := 0, math.Inf(1)
		for i := range len(cells) - 1 {
			if w := cells[i].weight() + cells[i+1].weight(); w < bestCost {
				best, bestCost = i, w
			}
		}
		cells[best] = join(cells[best], cells[best+1])
		cells = slices.Delete(cells, best+1, best+2)
	}
	return cells
}

// weight ranks a cell for fold. Heavier cells are merged later.
func (c *cell) weight() float64 {
	w := float64(c.bytes)
	if c.names > 0 || c.span != nil {
		w += 1 << 50
	}
	return w
}

func join(a, b cell) cell {
	c := cell{from: a.from, to: max(a.to, b.to), bytes: a.bytes + b.bytes, count: a.count + b.count, name: a.name, names: a.names + b.names, state: a.state, away: a.away}
	if c.name == "" {
		c.name = b.name
	}
	if a.state != b.state {
		c.state = message.Allocated
	}
	return c
}
