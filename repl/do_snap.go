package repl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func snapForms() []subcommand {
	return []subcommand{
		{"[NOTE...]", "take a snapshot of the heap, with an optional note", noChange, (*Shell).takeSnapshot},
		{"ls", "list the snapshots, oldest first", noChange, (*Shell).listSnapshots},
		{"as TEXT", "take a snapshot with any text as its note", noChange, (*Shell).takeSnapshot},
		{"--without COMPANIES [NOTE...]", "take a snapshot without unavailable companies or registers", noChange, (*Shell).takeSnapshot},
		{"r SNAPSHOT ADDRESS [SIZE]", "read memory from a snapshot", noChange, (*Shell).readSnapshot},
		{"r SNAPSHOT ADDRESS FILE [SIZE]", "read memory from a snapshot into a file", noChange, (*Shell).readSnapshot},
		{"t SNAPSHOT [ADDRESS] [COUNT]", "list the allocations in a snapshot", noChange, (*Shell).tableSnapshot},
		{"kv SNAPSHOT TABLE KEY [FILE]", "print a key's value from a snapshot or save it to a file", noChange, (*Shell).keysSnapshot},
		{"kv SNAPSHOT TABLE [--prefix PREFIX] [--values]", "list the keys of a table in a snapshot", noChange, (*Shell).keysSnapshot},
		{"doc SNAPSHOT DOCUMENT [FILE]", "print a document from a snapshot or save it to a file", noChange, (*Shell).documentSnapshot},
		{"diff SNAPSHOT [SNAPSHOT]", "compare a snapshot with another or with the heap", noChange, (*Shell).diffSnapshots},
		{"restore SNAPSHOT [--yes]", "roll the heap back to a snapshot (can be undone)", unprovable, (*Shell).restoreSnapshot},
		{"every DURATION [--keep COUNT] [--to DIR]", "take snapshots on a schedule and keep the newest COUNT (default 24), also as files in DIR", noChange, (*Shell).scheduleSnapshots},
		{"every off", "stop taking scheduled snapshots", noChange, (*Shell).scheduleSnapshots},
		{"check [SNAPSHOT]", "verify and repair every copy of a snapshot, or of all snapshots", noChange, (*Shell).checkSnapshots},
		{"rm SNAPSHOT...", "remove snapshots", noChange, (*Shell).dropSnapshots},
		{"save SNAPSHOT FILE [--since SNAPSHOT]", "export a snapshot to a file (- for standard output)", noChange, (*Shell).saveSnapshot},
		{"load FILE", "import a snapshot file (- for standard input)", noChange, (*Shell).loadSnapshot},
	}
}

func snapVerb() verb {
	return verb{name: "snap", run: (*Shell).snap, whole: true, long: true,
		does: "take, compare and restore snapshots of the heap",
		more: "A snapshot captures the whole heap at one instant, and the registers one by one just before it. Writes pause for a few milliseconds; reads continue. Only data that changed since the previous snapshot uses new disk space. Snapshots are stored on the nodes' disks with as many replicas as the heap; without --data they are deleted when the cluster stops. " +
			"`snap r` and `snap t` work like `r` and `t`, using the allocation names in the snapshot. `snap diff` compares allocations, names, tables, keys, documents and registers. In `snap ls`, the column \"copies\" is the replica count of the least replicated company, and \"alone\" is the space that `snap rm` would free on a node. " +
			"`snap restore` ends all leases and discards later allocations. It overwrites the registers that the snapshot contains, and does not affect other registers or jobs. It first saves the current heap as a new snapshot. An interactive shell asks for confirmation. `snap load` accepts files from any cluster. " +
			"With --to, every node writes each scheduled snapshot to DIR, an absolute path on its own host, and removes the oldest files; `status` reports failures.",
		examples: []string{"snap", "snap before the upgrade", "snap ls", "snap t last", "snap r last 0x500000001000 5", "snap r last 0x500000001000 copy.bin", "snap diff last", "snap restore last --yes", "snap every 1h --keep 48", "snap every off", "snap check", "snap save last heap.snap", "snap load heap.snap", "snap rm last"}}.with(snapForms())
}

// snap is `snap`, with one of its words or without.
func (s *Shell) snap(c *call) (result, error) {
	if len(c.args) > 0 && slices.Contains(snapSubcommands(), c.args[0].text) {
		return s.subcommand(c)
	}
	return s.takeSnapshot(c)
}

// snapshot finds the snapshot that a word means. Every command that names one has it from here.
func (s *Shell) snapshot(c *call, w word) (message.Snapshot, error) {
	ctx, cancel := c.once()
	defer cancel()
	return s.snapshotsHeap().FindSnapshot(ctx, w.text)
}

// shortID is as much of an id as people need.
func shortID(id string) string { return id[:min(8, len(id))] }

// takeSnapshot is `snap [NOTE...]` and `snap as TEXT`.
func (s *Shell) takeSnapshot(c *call) (result, error) {
	note := strings.TrimSpace(c.tail)
	if c.has && note == "" {
		return result{}, c.usage("`snap as` requires TEXT")
	}
	var without []message.CompanyID
	if ids, ok := c.option("--without"); ok {
		for word := range strings.SplitSeq(ids.text, ",") {
			id, err := parseCompany(word)
			if word == "registers" {
				id = snapshots.Registers
			} else if err != nil {
				return result{}, err
			}
			without = append(without, id)
		}
	}
	if !c.has {
		if err := s.checkNote(c, c.args); err != nil {
			return result{}, err
		}
		var words []string
		for _, w := range c.args {
			words = append(words, w.text)
		}
		note = strings.Join(words, " ")
	}
	x, err := s.snapshotsHeap().SnapWithout(c.ctx, note, without...)
	if err != nil {
		return result{}, err
	}
	waited := (x.WaitedUS + 999) / 1000
	r := result{text: fmt.Sprintf("%s: %s, %s new; writes paused for %d ms\n", shortID(x.ID), contents(x.Snapshot), message.RoughSize(x.Added), waited),
		fields: []field{{"id", x.ID}, {"taken", time.UnixMilli(x.TakenMS).UTC().Format(time.RFC3339)}, {"allocations", x.Allocations}, {"size", x.Size}, {"new", x.Added}, {"companies", x.Companies}, {"waited_ms", waited}}}
	if x.Note != "" {
		r.fields = append(r.fields, field{"note", x.Note})
	}
	r.fields = append(r.fields, field{"registers", x.Registers})
	return r, nil
}

// contents says what a snapshot contains.
func contents(x message.Snapshot) string {
	text := fmt.Sprintf("%s, %s in %s", format.Count(int(x.Allocations), "allocation"), message.RoughSize(x.Size), companies(x.Companies))
	if x.Registers > 0 {
		text += ", " + format.Count(int(x.Registers), "register")
	}
	return text
}

func companies(n int) string {
	if n == 1 {
		return "1 company"
	}
	return fmt.Sprintf("%d companies", n)
}

func (s *Shell) listSnapshots(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	all, err := s.snapshotsHeap().KeptSnapshots(ctx)
	if err != nil {
		return result{}, err
	}
	var planned *message.Schedule
	if d, err := s.heap.Directory(ctx); err == nil { // it is as new as the list
		planned = d.Schedule
	}
	r := result{fields: []field{{"snapshots", format.NonNil(all)}, {"schedule", planned}}, empty: "no snapshots; run `snap` to take one",
		columns: []string{"snapshot", "taken", "allocations", "size", "alone", "copies", "note"}, right: []bool{false, false, true, true, true},
		narrow: narrowSnapshots, show: s.toPerson(format.Sizes(message.RoughSize, "size", "alone"))}
	if planned != nil {
		r.note = snapshots.DescribeSchedule(*planned)
	}
	for _, x := range all {
		id, taken := shortID(x.ID), time.UnixMilli(x.TakenMS).Format(time.DateTime)
		if s.output == "csv" {
			id, taken = x.ID, x.Taken
		}
		r.rows = append(r.rows, []string{id, taken, format.Plain(x.Allocations), format.Plain(x.Size), format.Plain(x.Alone), fmt.Sprintf("%d of %d", x.Copies, x.Wanted), remark(x.Snapshot)})
	}
	return r, nil
}

// remark is what a list says of a snapshot: its note, and how it came to be if that says nothing.
func remark(x message.Snapshot) string {
	var words []string
	switch {
	case x.Note != "":
		words = append(words, x.Note)
	case x.Undoes != "":
		words = append(words, "before `snap restore "+shortID(x.Undoes)+"`")
	case x.Scheduled:
		words = append(words, "scheduled")
	}
	if x.Registers > 0 {
		words = append(words, format.Count(int(x.Registers), "register"))
	}
	if x.Incomplete {
		words = append(words, "incomplete: unavailable companies were left out")
	}
	return strings.Join(words, "; ")
}

func (s *Shell) dropSnapshots(c *call) (result, error) {
	var gone []string
	for _, w := range c.args[1:] { // all are known before one goes
		x, err := s.snapshot(c, w)
		if err != nil {
			return result{}, err
		}
		if !slices.Contains(gone, x.ID) {
			gone = append(gone, x.ID)
		}
	}
	r := result{}
	for i, id := range gone {
		ctx, cancel := c.once()
		err := s.snapshotsHeap().DropSnapshot(ctx, id)
		cancel()
		if err != nil && i > 0 {
			err = fmt.Errorf("only %s removed: %w", format.Count(i, "snapshot"), err)
		}
		if err != nil {
			return result{}, err
		}
		r.text += "removed " + shortID(id) + "\n"
	}
	r.fields = []field{{"removed", gone}}
	return r, nil
}

// checked is what `snap check` found of a snapshot.
type checked struct {
	ID string `json:"id"`
	client.SnapshotCheck
	Wrong string `json:"wrong,omitempty"`
}

func (s *Shell) checkSnapshots(c *call) (result, error) {
	var all []message.Snapshot
	if len(c.args) > 1 {
		x, err := s.snapshot(c, c.args[1])
		if err != nil {
			return result{}, err
		}
		all = append(all, x)
	} else {
		ctx, cancel := c.once()
		d, err := s.heap.Directory(ctx)
		cancel()
		if err != nil {
			return result{}, err
		}
		all = d.Snapshots
	}
	r := result{columns: []string{"snapshot", "read", "finding"}, right: []bool{false, true}, show: s.toPerson(format.Sizes(message.RoughSize, "read")), empty: "no snapshots"}
	list := []checked{}
	for i, x := range all {
		c.meter.set("reading snapshot %s, %d of %d", shortID(x.ID), i+1, len(all))
		k := checked{ID: x.ID}
		var err error
		k.SnapshotCheck, err = s.snapshotsHeap().CheckSnapshot(c.ctx, x.ID)
		if c.ctx.Err() != nil {
			return result{}, c.ctx.Err()
		}
		finding := k.Finding()
		if err != nil {
			k.Wrong = err.Error()
			finding = k.Wrong
			if r.bad == nil {
				r.bad = message.Errorf(cmp.Or(message.CodeOf(err), message.Broken), "snapshot %s: %v", shortID(x.ID), err)
			}
		}
		list = append(list, k)
		r.rows = append(r.rows, []string{shortID(x.ID), format.Plain(k.Bytes), finding})
	}
	r.fields = []field{{"checked", list}}
	return r, nil
}

// restoreSnapshot is `snap restore`.
func (s *Shell) restoreSnapshot(c *call) (result, error) {
	if s.begun != nil { // refuse before asking for confirmation
		return result{}, apart("restore a snapshot")
	}
	x, err := s.snapshot(c, c.args[1])
	if err != nil {
		return result{}, err
	}
	begin := s.now()
	ago := longAgo(begin.Sub(time.UnixMilli(x.TakenMS)))
	what := "the heap"
	if x.Registers > 0 {
		what += " and to " + format.Count(int(x.Registers), "register")
	}
	err = s.confirm(c, fmt.Sprintf("This rolls back every change made to %s since %s (%s ago). The current heap is saved as a snapshot first.", what, time.UnixMilli(x.TakenMS).Format(time.DateTime), ago))
	if err != nil {
		return result{}, err
	}
	begin = s.now()
	c.meter.set("restoring snapshot %s", shortID(x.ID))
	r, err := s.snapshotsHeap().Restore(c.ctx, x.ID)
	if err != nil {
		return result{}, err
	}
	undo := shortID(r.Undo.ID)
	return result{text: fmt.Sprintf("restored snapshot %s in %.1f s; to undo, run `snap restore %s`\n", shortID(x.ID), s.now().Sub(begin).Seconds(), undo),
		fields: []field{{"restored", x.ID}, {"undo", r.Undo.ID}, {"waited_ms", (r.WaitedUS + 999) / 1000}}}, nil
}

// longAgo shows a time that has passed as people say it.
func longAgo(d time.Duration) string {
	if d >= time.Hour {
		return format.Duration(d.Truncate(time.Minute))
	}
	return format.Duration(max(0, d).Truncate(time.Second))
}

// scheduledKeep is how many snapshots of the schedule are kept where nobody says.
const scheduledKeep = 24

// scheduleSnapshots is `snap every`.
func (s *Shell) scheduleSnapshots(c *call) (result, error) {
	var x message.Schedule
	every := c.args[1].text
	if every != "off" {
		d, err := snapshots.ParseInterval(every)
		if err != nil {
			return result{}, err
		}
		x = message.Schedule{EveryMS: d.Milliseconds(), Keep: scheduledKeep}
	}
	if keep, ok := c.option("--keep"); ok {
		n, err := parseCount(keep.text)
		if err != nil {
			return result{}, err
		}
		if x.EveryMS == 0 {
			return result{}, c.usage("--keep cannot be used with `snap every off`")
		}
		x.Keep = n
	}
	if to, ok := c.option("--to"); ok {
		if x.To = to.text; x.EveryMS == 0 || x.To == "" {
			return result{}, c.usage("--to requires an interval and a directory")
		}
	}
	ctx, cancel := c.once()
	defer cancel()
	if err := s.snapshotsHeap().Schedule(ctx, x); err != nil {
		return result{}, err
	}
	r := result{text: "scheduled snapshots are off\n", fields: []field{{"every_ms", x.EveryMS}, {"keep", x.Keep}, {"to", x.To}}}
	if x.EveryMS > 0 {
		r.text = snapshots.DescribeSchedule(x) + "\n"
	}
	return r, nil
}

// narrowSnapshots are the steps that narrow the table of `snap ls`, in the order in which they are tried.
var narrowSnapshots = []func(*format.Layout){
	func(l *format.Layout) {
		l.Edit("allocations", "allocs", func(_ int, cell string) string { return cell })
		for _, column := range []string{"size", "alone"} { // not shorten, which would also change the notes
			l.Edit(column, column, func(_ int, cell string) string { return format.ShortUnits.Replace(cell) })
		}
	},
	func(l *format.Layout) {
		day, _, _ := strings.Cut(l.Rows[0][1], " ")
		if !slices.ContainsFunc(l.Rows, func(row []string) bool { return !strings.HasPrefix(row[1], day) }) {
			l.Edit("taken", "taken", func(_ int, cell string) string { return cell[len(day)+1:] })
			l.Footer = append(l.Footer, "each snapshot was taken on "+day)
		}
	},
	func(l *format.Layout) {
		if l.Uniform("copies") {
			l.Footer = append(l.Footer, "each snapshot has "+l.Remove("copies")[0]+" copies")
		}
	},
}

// snapshotIDs lists the snapshots for completion.
func snapshotIDs(d *message.Directory) []string {
	if len(d.Snapshots) == 0 {
		return nil
	}
	return append(format.Map(d.Snapshots, func(x message.Snapshot) string { return shortID(x.ID) }), message.LastSnapshot)
}
