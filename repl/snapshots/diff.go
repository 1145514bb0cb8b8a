package snapshots

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/plural"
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

	before, err := s.Options.Heap.Past(c.Ctx, from.ID)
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
		if before.Record.Registers == nil { // the first snapshot was taken without them
			without = append(without, snapshots.Registers)
		}
		now, err := s.Options.Heap.SnapWithout(c.Ctx, "taken to compare "+shortID(from.ID)+" with now", without...)
		if err != nil {
			return repl.Result{}, err
		}
		to = now.Snapshot
		defer dropTemporary(s, c, to.ID)
	}

	after, err := s.Options.Heap.Past(c.Ctx, to.ID)
	if err != nil {
		return repl.Result{}, err
	}
	for _, x := range []message.Snapshot{from, to} {
		if x.Incomplete {
			s.Console.Say(format.Yellow,
				"warning: snapshot "+shortID(x.ID)+" was taken without some companies, so their contents appear as added or removed")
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
	if err := s.Options.Heap.DropSnapshot(ctx, id); err != nil {
		s.Console.Say(format.Yellow, "warning: the temporary snapshot "+shortID(id)+" could not be removed: "+err.Error())
	}
}

// printDiff streams the changes between two snapshots. Diff yields the changed keys of a table directly after that table, and
// likewise the documents of a namespace.
func printDiff(s *repl.Shell, c *repl.Call, before, after *client.Past) (repl.Result, error) {
	l := repl.Listing[client.PastChange]{
		Name:    "change",
		Row:     diffRecord,
		Columns: []string{"kind", "address", "size", "pages", "differ", "name", "key", "added", "removed", "changed", "detail"},
	}
	if s.Output == "table" {
		l.Columns = []string{"  what", "size", "change"} // the spaces align the title with the text after diffRow's mark
		l.Right = []bool{false, true}
		l.Show = s.SizeColumn()
		l.Row = diffRow
	}

	keys := 0 // changed keys or documents so far in the current table or namespace
	omitted := 0
	r, n, err := repl.Stream(s, l, func(do func(client.PastChange) error) error {
		for x, err := range before.Diff(after) {
			if err := cmp.Or(err, c.Ctx.Err()); err != nil {
				return err
			}
			if strings.HasPrefix(x.Kind, "key_") || strings.HasPrefix(x.Kind, "document_") {
				keys++
			} else {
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
	case s.Output == "table" && n == 0 && before.Record.Registers == nil:
		r.Note = "nothing has changed (ignoring versions, locks, leases and registers, which the snapshot does not include)"
	case s.Output == "table" && n == 0:
		r.Note = "nothing has changed (ignoring versions, locks and leases)"
	case omitted > 0:
		r.Note = fmt.Sprintf("only the first %d changes of each table or namespace are shown, and %d are omitted; "+
			"run `set output csv` to list all of them",
			diffKeysShown, omitted)
	}
	return r, err
}

// diffRecord returns the cells of a change in CSV output.
func diffRecord(x client.PastChange) []string {
	var address, size, pages, differ, added, removed, changed string
	if x.Address != 0 {
		address = x.Address.String()
	}
	if x.Size > 0 { // an allocation; Differ counts its pages that differ
		size = format.Plain(x.Size)
		pages = format.Plain(x.Pages)
		differ = format.Plain(x.Differ)
	}
	if strings.HasPrefix(x.Kind, "table_") || strings.HasPrefix(x.Kind, "namespace_") {
		added = format.Plain(x.Added)
		removed = format.Plain(x.Removed)
		changed = format.Plain(x.Changed)
	}
	return []string{x.Kind, address, size, pages, differ, x.Name, x.Key, added, removed, changed, x.Detail}
}

// diffRow returns the cells of a change in table output.
func diffRow(x client.PastChange) []string {
	// A kind reads like "key_added", except that the kinds of an allocation name only the action.
	thing, action, found := strings.Cut(x.Kind, "_")
	if !found {
		thing = "allocation"
		action = x.Kind
	}

	mark := "~ "
	switch action {
	case "added", "allocated":
		mark = "+ "
	case "removed", "freed":
		mark = "- "
	}

	var facts []string // the parts of the last column
	if action != "changed" {
		facts = append(facts, action)
	}
	if x.Detail == "expired" { // otherwise Detail names a property that has changed
		facts = []string{action, "would expire at once if restored"}
	} else if x.Detail != "" {
		facts = append(facts, x.Detail+" changed")
	}

	subject, size := thing+" "+x.Name, ""
	switch thing {
	case "allocation":
		subject = x.Address.String()
		size = format.Plain(x.Size)
		if x.Differ == 1 { // Differ counts the pages that differ
			facts = append(facts, "1 of "+plural.Count(x.Pages, "page")+" differs")
		} else if x.Differ > 1 {
			facts = append(facts, fmt.Sprintf("%d of %d pages differ", x.Differ, x.Pages))
		}
	case "name":
		facts = []string{fmt.Sprintf("%s (%s)", action, x.Address)}
	case "register":
		subject = "register " + x.Key
		facts = []string{action}
	case "table":
		facts = append(facts, diffCounts(x, "key")...)
	case "namespace":
		facts = append(facts, diffCounts(x, "document")...)
	default: // a key or a document, which is indented below its table or namespace
		subject = "  " + thing + " " + message.Quote(x.Key)
		facts = []string{cmp.Or(strings.Join(facts, ", "), action)}
	}
	return []string{mark + subject, size, strings.Join(facts, ", ")}
}

// diffCounts says how many keys of a table, or documents of a namespace, have changed in each way. thing is their noun.
func diffCounts(x client.PastChange, thing string) (facts []string) {
	counts := []struct {
		n      uint64
		action string
	}{
		{x.Added, "added"},
		{x.Removed, "removed"},
		{x.Changed, "changed"},
		{x.Expired, "would expire"},
	}
	for _, count := range counts {
		if count.n > 0 {
			facts = append(facts, plural.Count(count.n, thing)+" "+count.action)
		}
	}
	return facts
}
