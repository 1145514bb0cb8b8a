package snapshots

import (
	"fmt"
	"io"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/lastsnapshot"
	"dmalloc/repl/internal/userfile"
)

// saveSnapshot is `snap save SNAPSHOT FILE [--since SNAPSHOT]`.
func saveSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	x, err := findSnapshot(s, c, c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	since := ""
	if w, ok := c.Option("--since"); ok {
		base, err := findSnapshot(s, c, w)
		if err != nil {
			return repl.Result{}, err
		}
		since = base.ID
	}

	name := c.Args[2].Text
	say := func(text string) { c.Progress.Set("%s written", text) }
	var f client.SnapFile
	err = s.SaveFile(name, userfile.Archive(), func(file io.Writer) (err error) {
		f, err = s.Options.Heap.SaveSnapshot(c.Ctx, file, x.ID, since, say)
		return err
	})
	if err != nil {
		return repl.Result{}, err
	}
	if userfile.IsStdout(name) {
		s.Console.Say("", fmt.Sprintf("saved %s: %s\n%s", shortID(f.ID), message.RoughSize(f.Bytes), ExclusionNote(f.HasRegisters)))
		return repl.Result{Printed: true, PrintedJSON: true}, nil // the shell prints nothing more, in any format
	}

	r := repl.Result{
		Text:   fmt.Sprintf("saved %s to %s: %s\n", shortID(f.ID), format.Escape(name, false), message.RoughSize(f.Bytes)),
		Note:   ExclusionNote(f.HasRegisters),
		Fields: []repl.Field{{"saved", f.ID}, {"file", name}, {"bytes", f.Bytes}},
	}
	if since != "" {
		r.Fields = append(r.Fields, repl.Field{"since", since})
		r.Note += "\nnote: the file holds only the changes since " + shortID(since) + ", so a cluster needs that snapshot to load it"
	}
	if s.Output == "json" { // JSON output has no notes, so it needs a field
		r.Fields = append(r.Fields, repl.Field{"excludes", exclusions(f.HasRegisters)})
	}
	return r, nil
}

// loadSnapshot is `snap load FILE`.
func loadSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	from, done, err := s.OpenStream(c, name, c.Args[1].Quoted, "a snapshot", "snap load -")
	if err != nil {
		return repl.Result{}, err
	}
	defer done()

	before, _ := s.Options.Heap.KeptSnapshots(c.Ctx) // only the wording of the result depends on it
	f, err := s.Options.Heap.LoadSnapshot(c.Ctx, from, func(text string) { c.Progress.Set("%s", text) })
	if err != nil {
		return repl.Result{}, err
	}
	lastsnapshot.Set(s, f.ID)

	total := snapshots.TotalSize(c.Ctx, s.Options.Heap.KeptSnapshots, f.Snapshot, f.TableCount) // with tables and registers; may be nil
	taken := time.UnixMilli(f.TakenMS).Format(time.DateTime)
	r := repl.Result{
		Text: fmt.Sprintf("loaded %s: %s, taken %s\n", shortID(f.ID), contents(f.Snapshot, f.TableCount, total), taken),
		Note: "to restore it, run `snap restore " + shortID(f.ID) + "`",
		Fields: []repl.Field{
			{"loaded", f.ID},
			{"file", name},
			{"bytes", f.Bytes},
			{"allocations", f.Allocations},
			{"size", f.Size},
			{"companies", f.Companies},
			{"known", f.Known},
			{"registers", f.Registers},
		},
	}

	wasLost := slices.ContainsFunc(before, func(x snapshots.Status) bool { return x.ID == f.ID && x.Copies == 0 })
	switch {
	case wasLost:
		r.Text = fmt.Sprintf("repaired snapshot %s, which had no complete copy; `last` now refers to it\n", shortID(f.ID))
	case f.Known: // the cluster already had the snapshot
		r.Text = fmt.Sprintf("snapshot %s already exists; `last` now refers to it\n", shortID(f.ID))
	}
	return r, nil
}
