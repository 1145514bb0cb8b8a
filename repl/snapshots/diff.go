package snapshots

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// diffKeysShown is how many keys or documents of each table `snap diff` lists in the table format. JSON and CSV have all.
const diffKeysShown = 20

// diffSnapshots is `snap diff`. To compare with the heap, it takes a temporary snapshot.
func diffSnapshots(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	from, err := findSnapshot(s, c, c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	var to message.Snapshot
	var toID any // null in JSON for the temporary snapshot
	if len(c.Args) > 2 {
		if to, err = findSnapshot(s, c, c.Args[2]); err != nil {
			return repl.Result{}, err
		}
		toID = to.ID
	} else {
		var without []message.CompanyID
		if from.Registers == 0 { // then none are compared
			without = append(without, snapshots.Registers)
		}
		now, err := heap(s).SnapWithout(c.Ctx, "taken to compare "+shortID(from.ID)+" with now", without...)
		if err != nil {
			return repl.Result{}, err
		}
		to = now.Snapshot
		defer dropTemporary(s, c, to.ID)
	}
	before, err := heap(s).Past(c.Ctx, from.ID)
	if err != nil {
		return repl.Result{}, err
	}
	after, err := heap(s).Past(c.Ctx, to.ID)
	if err != nil {
		return repl.Result{}, err
	}
	for _, x := range []message.Snapshot{from, to} {
		if x.Incomplete {
			s.Console.Say(format.Yellow, "warning: snapshot "+shortID(x.ID)+" was taken without some companies, so their contents appear as added or removed")
		}
	}
	r, err := printDiff(s, c, before, after)
	r.Fields = append([]repl.Field{{"from", from.ID}, {"to", toID}}, r.Fields...)
	return r, err
}

// dropTemporary removes the snapshot that was taken for a comparison, also after Ctrl-C.
func dropTemporary(s *repl.Shell, c *repl.Call, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Ctx), s.Timeout)
	defer cancel()
	if err := heap(s).DropSnapshot(ctx, id); err != nil {
		s.Console.Say(format.Yellow, "warning: the temporary snapshot "+shortID(id)+" could not be removed: "+err.Error())
	}
}

func printDiff(s *repl.Shell, c *repl.Call, before, after *client.Past) (repl.Result, error) {
	l := repl.Listing[client.PastChange]{Name: "change", Row: diffRecord,
		Columns: []string{"kind", "address", "size", "pages", "differ", "name", "key", "added", "removed", "changed", "detail"}}
	if s.Output == "table" {
		l.Columns, l.Right, l.Show, l.Row = []string{"  what", "size", "change"}, []bool{false, true}, s.SizeColumn(), diffRow
	}
	keys, omitted := 0, 0
	r, n, err := repl.Stream(s, l, func(do func(client.PastChange) error) error {
		for x, err := range before.Diff(after) {
			if err = cmp.Or(err, c.Ctx.Err()); err != nil {
				return err
			}
			if keys++; !strings.HasPrefix(x.Kind, "key_") && !strings.HasPrefix(x.Kind, "document_") {
				keys = 0
			}
			if s.Output == "table" && keys > diffKeysShown {
				omitted++
			} else if err := do(x); err != nil {
				return err
			}
		}
		return nil
	})
	switch {
	case s.Output == "table" && n == 0:
		r.Note = "nothing has changed (ignoring versions, locks, leases and new registers)"
	case omitted > 0:
		r.Note = fmt.Sprintf("only the first %d changes of each table or namespace are shown, and %d are omitted; run `set output csv` to list all of them", diffKeysShown, omitted)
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
	if x.Detail == "expired" {
		facts = []string{action, "would expire at once if restored"}
	} else if x.Detail != "" {
		facts = append(facts, x.Detail+" changed")
	}
	subject, size := thing+" "+x.Name, ""
	switch thing {
	case "allocation":
		subject, size = x.Address.String(), format.Plain(x.Size)
		if x.Differ == 1 {
			facts = append(facts, "1 of "+format.Count(int(x.Pages), "page")+" differs")
		} else if x.Differ > 1 {
			facts = append(facts, fmt.Sprintf("%d of %d pages differ", x.Differ, x.Pages))
		}
	case "name":
		facts = []string{fmt.Sprintf("%s (%s)", action, x.Address)}
	case "register":
		subject, facts = "register "+x.Key, []string{action}
	case "table":
		facts = append(facts, diffCounts(x, "key")...)
	case "namespace":
		facts = append(facts, diffCounts(x, "document")...)
	default: // indented below its table or namespace
		subject, facts = "  "+thing+" "+message.Quote(x.Key), []string{cmp.Or(strings.Join(facts, ", "), action)}
	}
	return []string{mark + subject, size, strings.Join(facts, ", ")}
}

func diffCounts(x client.PastChange, thing string) (facts []string) {
	for i, n := range []uint64{x.Added, x.Removed, x.Changed, x.Expired} {
		if n > 0 {
			facts = append(facts, format.Count(int(n), thing)+" "+[]string{"added", "removed", "changed", "would expire"}[i])
		}
	}
	return facts
}
