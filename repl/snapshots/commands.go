package snapshots

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/lastsnapshot"
)

// snapForms returns the subcommands of `snap`. Each has its form, its help text, its effect and its function. The effect tells
// `receipt` whether the subcommand changes data; only a restore does, and it has no receipt.
func snapForms() []repl.Subcommand {
	return []repl.Subcommand{
		{"[NOTE...]", "take a snapshot of the heap, with an optional note", repl.NoChange, takeSnapshot},
		{"ls", "list the snapshots, in the order taken or loaded", repl.NoChange, repl.Partial(listSnapshots)},
		{"as TEXT", "take a snapshot with any text as its note", repl.NoChange, takeSnapshot},
		{
			"--without COMPANIES [NOTE...]",
			"take a snapshot without unavailable companies or registers",
			repl.NoChange,
			takeSnapshot,
		},
		{"r SNAPSHOT ADDRESS [SIZE]", "read memory from a snapshot", repl.NoChange, readSnapshot},
		{"r SNAPSHOT ADDRESS FILE [SIZE]", "read memory from a snapshot into a file", repl.NoChange, readSnapshot},
		{"t SNAPSHOT [ADDRESS] [COUNT]", "list the allocations in a snapshot", repl.NoChange, tableSnapshot},
		{"kv SNAPSHOT TABLE KEY [FILE]", "print a key's value from a snapshot or save it to a file", repl.NoChange, keysSnapshot},
		{
			"kv SNAPSHOT TABLE [--from FROM] [--end END] [--limit COUNT] [--prefix PREFIX] [--values]",
			"list the keys of a table in a snapshot",
			repl.NoChange,
			keysSnapshot,
		},
		{
			"doc SNAPSHOT DOCUMENT [FILE]",
			"print a document from a snapshot or save it to a file",
			repl.NoChange,
			documentSnapshot,
		},
		{"diff SNAPSHOT [SNAPSHOT]", "compare a snapshot with another or with the heap", repl.NoChange, diffSnapshots},
		{"restore SNAPSHOT [--yes]", "roll the heap back to a snapshot (can be undone)", repl.Unprovable, restoreSnapshot},
		{"restore FILE [--yes]", "load a snapshot file and restore it (- for standard input)", repl.Unprovable, restoreSnapshot},
		{
			"every DURATION [--keep COUNT] [--to DIR]",
			"take snapshots on a schedule and keep the newest COUNT (default 24), also as files in DIR",
			repl.NoChange,
			scheduleSnapshots,
		},
		{"every off", "stop taking scheduled snapshots", repl.NoChange, scheduleSnapshots},
		{"check [SNAPSHOT]", "verify and repair every copy of a snapshot, or of all snapshots", repl.NoChange, checkSnapshots},
		{"rm SNAPSHOT...", "remove snapshots", repl.NoChange, dropSnapshots},
		{
			"save SNAPSHOT FILE [--since SNAPSHOT]",
			"export a snapshot to a file (- for standard output)",
			repl.NoChange,
			saveSnapshot,
		},
		{"load FILE", "import a snapshot file (- for standard input)", repl.NoChange, loadSnapshot},
	}
}

func snapVerb() repl.Verb {
	return repl.Verb{
		Name:           "snap",
		Run:            snap,
		Sets:           snapSets,
		NoAbbreviation: true,
		Long:           true,
		Does:           "take, compare and restore snapshots of the heap",
		More: "A snapshot captures the whole heap at one instant, and the registers one by one just before it. Writes " +
			"pause for a few disk syncs and round trips; reads continue. Only data that changed since the previous " +
			"snapshot uses new disk space. Snapshots are stored on the nodes' disks with as many replicas as the heap; " +
			"without --data they are deleted when the cluster stops. " +
			"`snap r` and `snap t` work like `r` and `t`, using the allocation names in the snapshot. `snap diff` " +
			"compares allocations, names, tables, keys, documents and registers. In `snap ls`, the column \"size\" " +
			"counts allocations, keys, values, documents and registers (? if unknown; in CSV, only allocations), " +
			"\"copies\" is the replica count of the least replicated company, and \"alone\" is the space that `snap " +
			"rm` would free on a node. " +
			"`snap restore` ends all leases and discards later allocations. It also rolls back the registers, unless the " +
			"snapshot was taken without them. It does not affect jobs. It first saves the current heap as a new " +
			"snapshot, so a second `snap restore last` undoes the first. It changes nothing if the snapshot is damaged " +
			"beyond repair. An interactive shell asks for confirmation. `snap restore` and `snap load` accept files " +
			"from any cluster. After a failed `snap`, `snap load` or `snap restore`, `last` is unset until one of them " +
			"succeeds. Write ./NAME to restore a file whose name is `last` or has only hexadecimal digits. " +
			"With --to, every node writes each scheduled snapshot to DIR, an absolute path on its own host, and " +
			"removes the oldest files; `status` reports failures.",
		Examples: []string{
			"snap",
			"snap before the upgrade",
			"snap ls",
			"snap t last",
			"snap r last 0x500000001000 5",
			"snap r last 0x500000001000 copy.bin",
			"snap diff last",
			"snap restore last --yes",
			"snap every 1h --keep 48",
			"snap every off",
			"snap check",
			"snap save last heap.snap",
			"snap load heap.snap",
			"snap restore heap.snap --yes",
			"snap rm last",
		},
	}.With(snapForms())
}

// snap runs a subcommand of `snap`, or takes a snapshot.
func snap(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	c.Ctx = wait.WithProgress(c.Ctx, c.Progress.Set) // lets the client report its progress to the user
	if len(c.Args) > 0 && slices.Contains(snapSubcommands(), c.Args[0].Text) {
		return s.RunSubcommand(c)
	}
	return takeSnapshot(s, c)
}

// snapSets tells the shell in advance which reference a line will set, so that the shell can unset it if the line fails. A
// restore sets `last` to the snapshot that undoes it. `snap t` lists allocations, and so sets `_`.
func snapSets(_ *repl.Shell, c *repl.Command) repl.Reference {
	if len(c.Args) == 0 || !slices.Contains(snapSubcommands(), c.Args[0].Text) { // the line takes a snapshot
		return repl.LastSnapshot
	}
	switch c.Args[0].Text {
	case "as", "load", "restore":
		return repl.LastSnapshot
	case "t":
		return repl.LastAddress
	}
	return repl.NoReference
}

// findSnapshot resolves a SNAPSHOT argument.
func findSnapshot(s *repl.Shell, c *repl.Call, w repl.Word) (message.Snapshot, error) {
	return lastsnapshot.Find(s, c, s.Options.Heap, w)
}

// shortID abbreviates a snapshot ID for display.
func shortID(id string) string { return id[:min(8, len(id))] }

// takeSnapshot is `snap [NOTE...]` and `snap as TEXT`.
func takeSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	note := strings.TrimSpace(c.Tail) // only `snap as` has a tail: the rest of the line
	if c.HasTail && note == "" {
		return repl.Result{}, c.Usage("`snap as` requires TEXT")
	}
	without, err := parseWithout(c)
	if err != nil {
		return repl.Result{}, err
	}
	if !c.HasTail { // the words are the note, unless they look like a mistyped subcommand
		if err := checkNote(s, c, c.Args); err != nil {
			return repl.Result{}, err
		}
		var words []string
		for _, w := range c.Args {
			words = append(words, w.Text)
		}
		note = strings.Join(words, " ")
	}

	x, err := s.Options.Heap.SnapWithout(c.Ctx, note, without...)
	if err != nil {
		return repl.Result{}, err
	}
	lastsnapshot.Set(s, x.ID)

	total := snapshots.TotalSize(c.Ctx, s.Options.Heap.KeptSnapshots, x.Snapshot, x.TableCount) // with tables and registers; may be nil
	waited := roundUpToMS(x.WaitedUS)
	r := repl.Result{
		Text: fmt.Sprintf("%s: %s, %s new; writes paused for %d ms\n",
			shortID(x.ID), contents(x.Snapshot, x.TableCount, total), message.RoughSize(x.Added), waited),
		Fields: []repl.Field{
			{"id", x.ID},
			{"taken", time.UnixMilli(x.TakenMS).UTC().Format(time.RFC3339)},
			{"allocations", x.Allocations},
			{"size", x.Size},
			{"new", x.Added},
			{"companies", x.Companies},
			{"waited_ms", waited},
		},
	}
	if x.Note != "" {
		r.Fields = append(r.Fields, repl.Field{"note", x.Note})
	}
	if strings.HasSuffix(x.Note, snapshots.UnusedRegisters) { // the client adds this text to the note when it omits them
		r.Note = "note: the registers were left out, because some have no quorum and none is known to have been written"
	}
	r.Fields = append(r.Fields, repl.Field{"registers", x.Registers})
	if total != nil {
		r.Fields = append(r.Fields, repl.Field{"total_size", *total})
	}
	return r, nil
}

// parseWithout returns the companies that the option --without lists. The registers are represented by a pseudo company ID.
func parseWithout(c *repl.Call) ([]message.CompanyID, error) {
	ids, ok := c.Option("--without")
	if !ok {
		return nil, nil
	}

	var without []message.CompanyID
	for word := range strings.SplitSeq(ids.Text, ",") {
		id, err := repl.ParseCompany(word)
		if word == "registers" {
			id = snapshots.Registers
		} else if err != nil {
			return nil, err
		}
		without = append(without, id)
	}
	return without, nil
}

// roundUpToMS converts microseconds to milliseconds, rounding up.
func roundUpToMS(us int64) int64 { return (us + 999) / 1000 }

// contents says what a snapshot contains. total is its size including tables and registers. It is nil if that is unknown,
// or if the snapshot has only allocations.
func contents(x message.Snapshot, t message.TableCount, total *uint64) string {
	parts := otherContents(x, t)
	if total != nil {
		parts = append(parts, message.RoughSize(*total))
	} else if len(parts) == 0 { // there are only allocations, so their size is the total
		parts = append(parts, message.RoughSize(x.Size))
	}
	return fmt.Sprintf("%s, %s in %s",
		plural.Count(x.Allocations, "allocation"), strings.Join(parts, ", "), plural.Count(x.Companies, "company"))
}

// otherContents lists what a snapshot contains besides allocations.
func otherContents(x message.Snapshot, t message.TableCount) (all []string) {
	if t.Tables > 0 {
		all = append(all, plural.Count(t.Tables, "table"))
	}
	if t.Namespaces > 0 {
		all = append(all, plural.Count(t.Namespaces, "namespace"))
	}
	if x.Registers > 0 {
		all = append(all, plural.Count(x.Registers, "register"))
	}
	return all
}

// listSnapshots is `snap ls`.
func listSnapshots(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	all, err := s.Options.Heap.KeptSnapshots(ctx)
	if err != nil {
		return repl.Result{}, err
	}
	var planned *message.Schedule
	if d, err := s.Heap.Directory(ctx); err == nil { // KeptSnapshots has just refreshed the directory
		planned = d.Schedule
	}

	r := repl.Result{
		Fields:  []repl.Field{{"snapshots", format.NonNil(all)}, {"schedule", planned}},
		Empty:   "no snapshots; run `snap` to take one",
		Columns: []string{"snapshot", "taken", "allocations", "size", "alone", "copies", "note"},
		Right:   []bool{false, false, true, true, true},
		Narrow:  narrowSnapshots,
		Show:    s.OnTerminal(format.Sizes(message.RoughSize, "size", "alone")),
	}
	r.Note = listFootnotes(all, planned)
	for _, x := range all {
		r.Rows = append(r.Rows, listRow(s, x))
	}
	return r, nil
}

// listFootnotes returns the lines below the table of `snap ls`. planned is the schedule, or nil if there is none.
func listFootnotes(all []client.KeptSnapshot, planned *message.Schedule) string {
	var notes []string
	if planned != nil {
		notes = append(notes, snapshots.DescribeSchedule(*planned))
	}
	if len(all) > 0 && all[0].Unanswered > 0 { // the count is the same for all snapshots
		notes = append(notes, plural.Count(all[0].Unanswered, "node")+" did not answer, so there may be more copies; see `nodes`")
	}

	// Without an answer from the nodes, the copies are unknown too. If only "alone" is unknown, they are still computing it.
	stillComputing := func(x client.KeptSnapshot) bool {
		return x.AloneUnknown && x.Copies != snapshots.UnknownCopies
	}
	if slices.ContainsFunc(all, stillComputing) {
		notes = append(notes, `the nodes are still computing "alone"; run `+"`snap ls` again shortly")
	}
	if slices.ContainsFunc(all, func(x client.KeptSnapshot) bool { return x.Copies == 0 }) {
		notes = append(notes, "to repair a snapshot with 0 copies, "+health.LostSnapshotAdvice)
	}
	return strings.Join(notes, "\n")
}

// listRow returns the cells of a snapshot in `snap ls`.
func listRow(s *repl.Shell, x client.KeptSnapshot) []string {
	id := shortID(x.ID)
	taken := time.UnixMilli(x.TakenMS).Format(time.DateTime)
	size := "?"
	if x.TotalSize != nil {
		size = format.Plain(*x.TotalSize)
	}
	if s.Output == "csv" { // CSV columns mean the same as the JSON fields
		id = x.ID
		taken = x.Taken
		size = format.Plain(x.Size)
	} else {
		x.Copies = min(x.Copies, x.Wanted) // former owners keep spare copies, but "4 of 3" would confuse
	}

	alone := format.Plain(x.Alone)
	if x.AloneUnknown {
		alone = "?"
	}
	copies := fmt.Sprint(x.Copies)
	if x.Copies == snapshots.UnknownCopies {
		copies = "?"
	}

	return []string{
		id,
		taken,
		format.Plain(x.Allocations),
		size,
		alone,
		fmt.Sprintf("%s of %d", copies, x.Wanted),
		listNote(x.Snapshot, x.TableCount),
	}
}

// listNote returns the last column of `snap ls`: the snapshot's note or origin, and what it includes.
func listNote(x message.Snapshot, t message.TableCount) string {
	var words []string
	switch {
	case x.Note != "":
		words = append(words, x.Note)
	case x.Undoes != "":
		words = append(words, "before `snap restore "+shortID(x.Undoes)+"`")
	case x.Scheduled:
		words = append(words, "scheduled")
	}
	if other := otherContents(x, t); other != nil {
		words = append(words, strings.Join(other, ", "))
	}
	if x.Incomplete {
		words = append(words, "incomplete: unavailable companies were left out")
	}
	return strings.Join(words, "; ")
}

// dropSnapshots is `snap rm`.
func dropSnapshots(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var gone []string              // the IDs to remove
	for _, w := range c.Args[1:] { // resolve all of them before removing any
		x, err := findSnapshot(s, c, w)
		if err != nil {
			return repl.Result{}, err
		}
		// This has no question of its own (""). It asks only if the word is `last`, and may not mean what the user thinks.
		if err := s.ConfirmSnapshotWord(c, w, x.ID, ""); err != nil {
			return repl.Result{}, err
		}
		if !slices.Contains(gone, x.ID) {
			gone = append(gone, x.ID)
		}
	}

	r := repl.Result{}
	for i, id := range gone {
		ctx, cancel := c.RequestContext()
		err := s.Options.Heap.DropSnapshot(ctx, id)
		cancel()
		if err != nil && i > 0 {
			err = fmt.Errorf("only %s removed: %w", plural.Count(i, "snapshot"), err)
		}
		if err != nil {
			return repl.Result{}, err
		}
		lastsnapshot.Removed(s, id)
		r.Text += "removed " + shortID(id) + "\n"
	}
	r.Fields = []repl.Field{{"removed", gone}}
	return r, nil
}

// checked is the result of `snap check` for one snapshot.
type checked struct {
	ID string `json:"id"`
	client.SnapshotCheck
	Wrong string `json:"wrong,omitempty"` // why the check has failed
}

// checkSnapshots is `snap check`.
func checkSnapshots(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var all []message.Snapshot
	if len(c.Args) > 1 {
		x, err := findSnapshot(s, c, c.Args[1])
		if err != nil {
			return repl.Result{}, err
		}
		all = append(all, x)
	} else {
		ctx, cancel := c.RequestContext()
		kept, err := s.Options.Heap.KeptSnapshots(ctx)
		cancel()
		if err != nil {
			return repl.Result{}, err
		}
		for _, k := range kept {
			all = append(all, k.Snapshot)
		}
	}

	r := repl.Result{
		Columns: []string{"snapshot", "read", "finding"},
		Right:   []bool{false, true},
		Show:    s.OnTerminal(format.Sizes(message.RoughSize, "read")),
		Empty:   "no snapshots",
	}
	list := []checked{}
	for i, x := range all {
		ctx := wait.WithProgress(c.Ctx, func(text string, args ...any) {
			c.Progress.Set("%d of %d: %s", i+1, len(all), fmt.Sprintf(text, args...))
		})
		k := checked{ID: x.ID}
		var err error
		k.SnapshotCheck, err = s.Options.Heap.CheckSnapshot(ctx, x.ID)
		if c.Ctx.Err() != nil {
			return repl.Result{}, c.Ctx.Err()
		}
		if message.CodeOf(err) == message.Missing && len(c.Args) == 1 { // the user did not name this snapshot
			// If the snapshot is no longer listed, the schedule has removed it in the meantime.
			_, findErr := findSnapshot(s, c, repl.Word{Text: x.ID})
			if message.CodeOf(findErr) == message.Missing {
				continue
			}
		}

		finding := k.Finding()
		if err != nil {
			k.Wrong = err.Error()
			finding = k.Wrong
			if r.Failure == nil {
				r.Failure = message.Errorf(cmp.Or(message.CodeOf(err), message.Broken), "snapshot %s: %v", shortID(x.ID), err)
			}
		}
		list = append(list, k)
		r.Rows = append(r.Rows, []string{shortID(x.ID), format.Plain(k.Bytes), finding})
	}
	r.Fields = []repl.Field{{"checked", list}}
	return r, nil
}

// restoreSnapshot is `snap restore`.
func restoreSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if s.Tx != nil { // refuse before asking for confirmation
		return repl.Result{}, repl.NotInTransaction("restore a snapshot")
	}

	// The argument is a snapshot in the cluster or a file. Both functions ask for confirmation, and return a snapshot in the
	// cluster.
	word := c.Args[1].Text
	looksLikeID := word == message.LastSnapshot || strings.Trim(word, "0123456789abcdefABCDEF") == ""
	choose := confirmFile
	if looksLikeID {
		choose = confirmListed
	}
	x, err := choose(s, c, c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}

	begin := s.Now()
	c.Progress.Set("restoring snapshot %s", shortID(x.ID))
	r, err := s.Options.Heap.Restore(c.Ctx, x.ID)
	if err != nil {
		if canRepeatRestoreOfLast(s, c, x.ID, err) {
			s.KeepReference() // otherwise the failure would unset `last`
		}
		return repl.Result{}, err
	}
	lastsnapshot.Set(s, r.Undo.ID)

	took := format.Elapsed(s.Now().Sub(begin))
	result := repl.Result{
		Text:   fmt.Sprintf("restored snapshot %s in %s; to undo, run `snap restore %s`\n", shortID(x.ID), took, shortID(r.Undo.ID)),
		Fields: []repl.Field{{"restored", x.ID}, {"undo", r.Undo.ID}, {"waited_ms", roundUpToMS(r.WaitedUS)}},
	}
	if r.Undo.Incomplete {
		result.Text = fmt.Sprintf("restored snapshot %s; this cannot be undone, "+
			"because snapshot %s lacks the companies that had failed to start\n",
			shortID(x.ID), shortID(r.Undo.ID))
	}
	if x.Undoes != "" { // x was saved by an earlier restore
		result.Note = fmt.Sprintf("note: this undid the restore of %.8s, so the heap is as it was before that", x.Undoes)
		result.Fields = append(result.Fields, repl.Field{"undid", x.Undoes})
	}
	return result, nil
}

// canRepeatRestoreOfLast reports whether the failed command is `snap restore last`, and repeating it would restore the same
// snapshot. A restore first takes a snapshot for undoing it, which becomes `last`. So the answer is no if the failed attempt has
// taken that snapshot, or may still do so.
func canRepeatRestoreOfLast(s *repl.Shell, c *repl.Call, id string, failure error) bool {
	if c.Args[1].Text != message.LastSnapshot {
		return false
	}
	code := message.CodeOf(failure)
	interrupted := code == message.Timeout || code == message.Unavailable || code == message.Canceled
	if interrupted && !multistep.HadNoEffect(failure) { // the outcome is unknown
		return false
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	newest, err := s.Options.Heap.FindSnapshot(ctx, message.LastSnapshot)
	return err == nil && newest.ID == id && s.CheckSnapshotWord(c.Args[1]) == nil
}

// confirmListed finds the snapshot to restore, and asks for confirmation.
func confirmListed(s *repl.Shell, c *repl.Call, w repl.Word) (message.Snapshot, error) {
	if info, err := os.Stat(w.Text); err == nil && !info.IsDir() {
		s.Console.Say(format.Yellow, fmt.Sprintf("warning: %s means a snapshot in the cluster; for the file, write ./%[1]s", w.Text))
	}
	x, err := findSnapshot(s, c, w)
	if err != nil {
		return x, err
	}

	taken := time.UnixMilli(x.TakenMS)
	action := "rolls back every change made to the heap"
	// If the snapshot cannot be opened, the restore reports why.
	if past, err := s.Options.Heap.Past(c.Ctx, x.ID); err == nil && past.Record.Registers != nil {
		action += " and the registers"
	}
	if x.Undoes != "" {
		action = "undoes the restore of " + shortID(x.Undoes) + ", and " + action
	}

	warning := fmt.Sprintf("This %s since %s (%s ago). Keys whose old deadline has passed will expire; `snap diff` lists them. "+
		"The current heap is saved as a snapshot first.",
		action, taken.Format(time.DateTime), formatAge(s.Now().Sub(taken)))
	err = s.ConfirmSnapshotWord(c, w, x.ID, warning)
	if err != nil && w.Text == message.LastSnapshot {
		// The user has declined. The question advises `snap diff`, for which `last` must remain set.
		s.KeepReference()
	}
	return x, err
}

// confirmFile loads the file to restore. It asks first, because a load takes long and changes the meaning of `last`.
func confirmFile(s *repl.Shell, c *repl.Call, w repl.Word) (x message.Snapshot, err error) {
	if _, err := os.Stat(w.Text); os.IsNotExist(err) && w.Text != repl.Stdio {
		return x, message.Errorf(message.Missing,
			"%s is neither a snapshot ID nor a file; run `snap ls` to list the snapshots", message.Quote(w.Text))
	}

	from, done, err := s.OpenStream(c, w.Text, w.Quoted, "a snapshot", "snap restore -")
	if err != nil {
		return x, err
	}
	defer done()

	warning := "This replaces the whole heap with the snapshot in " + message.Quote(w.Text) +
		", and the registers too if it includes them. " +
		"Keys whose deadline has passed will expire. The current heap is saved as a snapshot first."
	if err := s.Confirm(c, warning); err != nil {
		return x, err
	}
	f, err := s.Options.Heap.LoadSnapshot(c.Ctx, from, func(text string) { c.Progress.Set("%s", text) })
	return f.Snapshot, err
}

// formatAge formats an age in seconds, or in minutes from one hour on.
func formatAge(d time.Duration) string {
	if d >= time.Hour {
		return format.Duration(d.Truncate(time.Minute))
	}
	return format.Duration(max(0, d).Truncate(time.Second))
}

// scheduledKeep is the default of --keep.
const scheduledKeep = 24

// scheduleSnapshots is `snap every`.
func scheduleSnapshots(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var x message.Schedule // the zero value turns the schedule off
	every := c.Args[1].Text
	if every != "off" {
		d, err := snapshots.ParseInterval(every)
		if err != nil {
			return repl.Result{}, err
		}
		x = message.Schedule{EveryMS: d.Milliseconds(), Keep: scheduledKeep}
	}

	if keep, ok := c.Option("--keep"); ok {
		n, err := repl.ParseCount(keep.Text)
		if err != nil {
			return repl.Result{}, err
		}
		if x.EveryMS == 0 {
			return repl.Result{}, c.Usage("--keep cannot be used with `snap every off`")
		}
		x.Keep = n
	}
	if to, ok := c.Option("--to"); ok {
		x.To = to.Text
		if x.EveryMS == 0 || x.To == "" {
			return repl.Result{}, c.Usage("--to requires an interval and a directory")
		}
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	if err := s.Options.Heap.Schedule(ctx, x); err != nil {
		return repl.Result{}, err
	}
	r := repl.Result{
		Text:   "scheduled snapshots are off\n",
		Fields: []repl.Field{{"every_ms", x.EveryMS}, {"keep", x.Keep}, {"to", x.To}},
	}
	if x.EveryMS > 0 {
		r.Text = snapshots.DescribeSchedule(x) + "\n"
	}
	return r, nil
}

// narrowSnapshots are the steps that narrow the table of `snap ls`, in the order in which they are tried.
var narrowSnapshots = []func(*format.Layout){
	func(l *format.Layout) { // abbreviate a title and the units
		l.Edit("allocations", "allocs", func(_ int, cell string) string { return cell })
		for _, column := range []string{"size", "alone"} { // not Shorten, which would also change the notes
			l.Edit(column, column, func(_ int, cell string) string { return format.ShortUnits.Replace(cell) })
		}
	},
	// If all snapshots were taken on one day, move the date below the table.
	func(l *format.Layout) {
		const taken = 1 // the column
		day, _, _ := strings.Cut(l.Rows[0][taken], " ")
		onOtherDay := func(row []string) bool { return !strings.HasPrefix(row[taken], day) }
		if !slices.ContainsFunc(l.Rows, onOtherDay) {
			l.Edit("taken", "taken", func(_ int, cell string) string { return cell[len(day)+1:] })
			l.Footer = append(l.Footer, "each snapshot was taken on "+day)
		}
	},
	// If all have the same number of copies, move that below the table.
	func(l *format.Layout) {
		if l.Uniform("copies") {
			copies := l.Remove("copies")[0]
			l.Footer = append(l.Footer, "each snapshot has "+copies+" copies")
		}
	},
}

// snapshotIDs lists the snapshots for completion.
func snapshotIDs(d *message.Directory) []string {
	if len(d.Snapshots) == 0 {
		return nil
	}
	ids := format.Map(d.Snapshots, func(x message.Snapshot) string { return shortID(x.ID) })
	return append(ids, message.LastSnapshot)
}
