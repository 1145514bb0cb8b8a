package repl

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// diffKeysShown is how many keys or documents of each table `snap diff` lists in the table format. JSON and CSV have all.
const diffKeysShown = 20

// diffSnapshots is `snap diff`. To compare with the heap, it takes a temporary snapshot.
func (s *Shell) diffSnapshots(c *call) (result, error) {
	from, err := s.snapshot(c, c.args[1])
	if err != nil {
		return result{}, err
	}
	var to message.Snapshot
	var toID any // null in JSON for the temporary snapshot
	if len(c.args) > 2 {
		if to, err = s.snapshot(c, c.args[2]); err != nil {
			return result{}, err
		}
		toID = to.ID
	} else {
		var without []message.CompanyID
		if from.Registers == 0 { // then none are compared
			without = append(without, snapshots.Registers)
		}
		now, err := s.snapshotsHeap().SnapWithout(c.ctx, "taken to compare "+shortID(from.ID)+" with now", without...)
		if err != nil {
			return result{}, err
		}
		to = now.Snapshot
		defer s.dropTemporary(c, to.ID)
	}
	before, err := s.snapshotsHeap().Past(c.ctx, from.ID)
	if err != nil {
		return result{}, err
	}
	after, err := s.snapshotsHeap().Past(c.ctx, to.ID)
	if err != nil {
		return result{}, err
	}
	for _, x := range []message.Snapshot{from, to} {
		if x.Incomplete {
			s.con.say(format.Yellow, "warning: snapshot "+shortID(x.ID)+" was taken without some companies, so their contents appear as added or removed")
		}
	}
	r, err := s.printDiff(c, before, after)
	r.fields = append([]field{{"from", from.ID}, {"to", toID}}, r.fields...)
	return r, err
}

// dropTemporary removes the snapshot that was taken for a comparison, also after Ctrl-C.
func (s *Shell) dropTemporary(c *call, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), s.timeout)
	defer cancel()
	if err := s.snapshotsHeap().DropSnapshot(ctx, id); err != nil {
		s.con.say(format.Yellow, "warning: the temporary snapshot "+shortID(id)+" could not be removed: "+err.Error())
	}
}

func (s *Shell) printDiff(c *call, before, after *client.Past) (result, error) {
	l := listing[client.PastChange]{name: "change", row: diffRecord,
		columns: []string{"kind", "address", "size", "pages", "differ", "name", "key", "added", "removed", "changed", "detail"}}
	if s.output == "table" {
		l.columns, l.right, l.show, l.row = []string{"  what", "size", "change"}, []bool{false, true}, s.sizeColumn(), diffRow
	}
	keys, omitted := 0, 0
	r, n, err := stream(s, l, func(do func(client.PastChange) error) error {
		for x, err := range before.Diff(after) {
			if err = cmp.Or(err, c.ctx.Err()); err != nil {
				return err
			}
			if keys++; !strings.HasPrefix(x.Kind, "key_") && !strings.HasPrefix(x.Kind, "document_") {
				keys = 0
			}
			if s.output == "table" && keys > diffKeysShown {
				omitted++
			} else if err := do(x); err != nil {
				return err
			}
		}
		return nil
	})
	switch {
	case s.output == "table" && n == 0:
		r.note = "nothing has changed"
	case omitted > 0:
		r.note = fmt.Sprintf("only the first %d changes of each table or namespace are shown, and %d are omitted; run `set output csv` to list all of them", diffKeysShown, omitted)
	}
	return r, err
}

// diffRecord is a change in CSV.
func diffRecord(x client.PastChange) []string {
	var address, size, pages, differ, added, removed, changed string
	if x.Address != 0 {
		address = x.Address.String()
	}
	if x.Size > 0 {
		size, pages, differ = format.Plain(x.Size), format.Plain(x.Pages), format.Plain(x.Differ)
	}
	if strings.HasPrefix(x.Kind, "table_") || strings.HasPrefix(x.Kind, "namespace_") {
		added, removed, changed = format.Plain(x.Added), format.Plain(x.Removed), format.Plain(x.Changed)
	}
	return []string{x.Kind, address, size, pages, differ, x.Name, x.Key, added, removed, changed, x.Detail}
}

// diffRow is a change in the table format.
func diffRow(x client.PastChange) []string {
	thing, action, found := strings.Cut(x.Kind, "_")
	if !found {
		thing, action = "allocation", x.Kind
	}
	mark := "~ "
	switch action {
	case "added", "allocated":
		mark = "+ "
	case "removed", "freed":
		mark = "- "
	}
	var facts []string
	if action != "changed" {
		facts = append(facts, action)
	}
	if x.Detail != "" {
		facts = append(facts, x.Detail+" changed")
	}
	what, size := thing+" "+x.Name, ""
	switch thing {
	case "allocation":
		what, size = x.Address.String(), format.Plain(x.Size)
		if x.Differ == 1 {
			facts = append(facts, "1 of "+format.Count(int(x.Pages), "page")+" differs")
		} else if x.Differ > 1 {
			facts = append(facts, fmt.Sprintf("%d of %d pages differ", x.Differ, x.Pages))
		}
	case "name":
		facts = []string{fmt.Sprintf("%s (%s)", action, x.Address)}
	case "register":
		what, facts = "register "+x.Key, []string{action}
	case "table":
		facts = append(facts, diffCounts(x, "key")...)
	case "namespace":
		facts = append(facts, diffCounts(x, "document")...)
	default: // indented below its table or namespace
		what, facts = "  "+thing+" "+message.Quote(x.Key), []string{action}
	}
	return []string{mark + what, size, strings.Join(facts, ", ")}
}

func diffCounts(x client.PastChange, thing string) (facts []string) {
	for i, n := range []uint64{x.Added, x.Removed, x.Changed} {
		if n > 0 {
			facts = append(facts, format.Count(int(n), thing)+" "+[]string{"added", "removed", "changed"}[i])
		}
	}
	return facts
}
