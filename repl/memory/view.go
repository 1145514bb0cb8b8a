package memory

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"dmalloc/block"
	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

const (
	holeState = "hole"
	oldMark   = " (old)"
)

// heapView is what `t` adds for people: the holes, marks on the owners that are down, and the last known rows of unavailable
// companies. It keeps no rows, so its size does not depend on the heap's.
type heapView struct {
	shell  *repl.Shell
	heap   api.Heap
	filter filter
	down   map[message.NodeID]string // the nodes that do not answer, and a word for why

	shownTo   message.Addr // no hole that ends here or earlier is still to be shown
	holes     int
	holeBytes uint64
	marked    map[message.NodeID]bool               // the nodes of down that appear in a row
	old       map[message.CompanyID]*client.OldCopy // where the old rows come from
}

// newHeapView asks the nodes for their state. It returns nil for a script, and for the heap of a snapshot or a transaction.
func newHeapView(s *repl.Shell, c *repl.Call, f filter) (*heapView, error) {
	if !s.ForPeople() || s.FromSnapshot || s.Tx != nil {
		return nil, nil
	}
	h := s.Options.Heap
	report, err := h.StatusForListing(c.Ctx)
	if err != nil {
		return nil, err
	}

	v := &heapView{
		shell:   s,
		heap:    h,
		filter:  f,
		down:    map[message.NodeID]string{},
		shownTo: f.from,
		marked:  map[message.NodeID]bool{},
		old:     map[message.CompanyID]*client.OldCopy{},
	}
	for _, n := range report.Nodes {
		switch {
		case n.Answers:
		case n.State == "dead" || n.State == "paused" || n.State == "starting":
			v.down[n.ID] = n.State
		default:
			v.down[n.ID] = "unreachable"
		}
	}
	return v, nil
}

// show passes the row of the allocation a to do, between the rows of the holes next to it.
func (v *heapView) show(a client.DetailedAllocation, row allocationRow, do func(allocationRow) error) error {
	home, _ := a.Address.Company()
	if a.Old != nil {
		v.old[home] = a.Old
	}

	// The holes are in the company of the first block. The filter may want only another block of the allocation.
	wantsHoles := len(a.Blocks) == 0 || v.filter.selects(home, a.Blocks[0].Nodes)
	showHole := func(start message.Addr, size uint64) error {
		end := start + message.Addr(size)
		if !wantsHoles || size == 0 || end <= v.shownTo { // a hole between two allocations is reported with both
			return nil
		}
		v.shownTo = end
		v.holes++
		v.holeBytes += size
		return do(allocationRow{Allocation: message.Allocation{Address: start, Size: size}, hole: true, old: row.old})
	}

	if err := showHole(a.Address-message.Addr(a.HoleBefore), a.HoleBefore); err != nil {
		return err
	}
	if err := do(row); err != nil {
		return err
	}
	return showHole(a.Address+message.Addr(block.Footprint(a.Size)), a.HoleAfter)
}

// cells returns a row in the order of tableColumns.
func (v *heapView) cells(a allocationRow) []string {
	blocks, state := "", holeState
	if !a.hole {
		blocks = format.BlocksOn(a.Blocks, v.ownersText)
		state = stateText(a.State.String(), a.Acks)
	}
	if a.old {
		state += oldMark
	}
	return []string{a.Address.String(), format.Plain(a.Size), blocks, state}
}

// ownersText lists nodes as in "[0],1,2", where node 0 is down.
func (v *heapView) ownersText(owners []message.NodeID) string {
	return strings.Join(format.Map(owners, func(n message.NodeID) string {
		if v.down[n] == "" {
			return n.String()
		}
		v.marked[n] = true
		return "[" + n.String() + "]"
	}), ",")
}

// markedOwner matches what ownersText prints for a node that is down.
var markedOwner = regexp.MustCompile(`\[\d+\]`)

// paint colors a cell. Every color repeats what the text says.
func (v *heapView) paint(column, cell string) string {
	switch {
	case !v.shell.Console.Colors():
		return cell
	case column == "blocks":
		return markedOwner.ReplaceAllString(cell, format.Red+"${0}"+format.Reset)
	case column == "state" && cell == holeState:
		return format.Gray + cell + format.Reset
	}
	return v.shell.Paint(column, cell)
}

// notes continues the line with the totals, and explains the marks that were shown.
func (v *heapView) notes() string {
	text := ""
	if v.holes > 0 {
		text = "; " + plural.Count(v.holes, "hole") + ", " + message.SizeText(v.holeBytes)
	}
	for _, line := range v.key() {
		text += "\n" + line
	}
	return text
}

// key explains the marks in the rows so far.
func (v *heapView) key() (lines []string) {
	if len(v.marked) > 0 {
		lines = append(lines, "[N] is an owner that is down: "+v.describeMarked())
	}
	if len(v.old) > 0 {
		lines = append(lines, "(old) rows may be out of date: "+v.describeOld())
	}
	return lines
}

// describeMarked returns a text such as "nodes 0,1 are dead, node 2 is paused".
func (v *heapView) describeMarked() string {
	marked := slices.Sorted(maps.Keys(v.marked))
	var parts []string
	for state, nodes := range format.GroupBy(marked, func(n message.NodeID) string { return v.down[n] }) {
		parts = append(parts, format.NodesText(nodes)+" "+plural.Choose(len(nodes), "is", "are")+" "+state)
	}
	return strings.Join(parts, ", ")
}

// describeOld returns a text such as "company 1 as stored on node 2; companies 2,3 as listed 40s ago".
func (v *heapView) describeOld() string {
	source := func(id message.CompanyID) string {
		old := v.old[id]
		if old.Node == message.NoNode {
			return fmt.Sprintf("as listed %v ago", time.Since(old.Listed).Round(time.Second))
		}
		return "as stored on node " + old.Node.String()
	}

	var parts []string
	for text, companies := range format.GroupBy(slices.Sorted(maps.Keys(v.old)), source) {
		parts = append(parts, plural.Noun(len(companies), "company")+" "+format.List(companies)+" "+text)
	}
	return strings.Join(parts, "; ")
}
