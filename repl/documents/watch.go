package documents

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// watchDocuments is `doc watch`. It prints events for the duration of --for, and otherwise in the background.
func watchDocuments(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	length, err := c.ForDuration()
	if err != nil {
		return repl.Result{}, err
	}

	var names []string
	for _, w := range c.Args[1:] {
		if w.IsPattern() {
			return repl.Result{}, c.NoPatterns(w, "name each document")
		}
		if !slices.Contains(names, w.Text) {
			names = append(names, w.Text)
		}
	}

	if length > 0 {
		return watchFor(s, c, names, length)
	}
	if !s.Interactive() {
		return repl.Result{}, c.Usage("`doc watch` requires --for in a script, as in `doc watch %s --for 5s`", names[0])
	}

	// Start a background watch for each document that has none yet.
	active := repl.StateOf[watches](s)
	if len(active)+len(names) > repl.MaxWatched {
		return repl.Result{}, message.Errorf(message.Busy,
			"this shell is already watching %d documents, and the limit is %d; run `doc unwatch` to stop watching some",
			len(active), repl.MaxWatched)
	}
	for _, name := range names {
		if active[name] != nil {
			continue
		}
		stop, err := watchInBackground(s, c, name)
		if err != nil {
			return repl.Result{}, err
		}
		active[name] = stop
	}

	return repl.Result{
		Text:   fmt.Sprintf("watching %s; run `doc unwatch` to stop\n", watchedNames(names)),
		Fields: []repl.Field{{"watching", slices.Sorted(maps.Keys(active))}},
	}, nil
}

// watchedNames names a single document, or counts several.
func watchedNames(names []string) string {
	if len(names) == 1 {
		return format.Escape(names[0], false)
	}
	return fmt.Sprintf("%d documents", len(names))
}

// watchInBackground prints the events of a document between prompts. It returns after the first event or the shell's timeout.
// The watch then continues until the caller calls stop.
func watchInBackground(s *repl.Shell, c *repl.Call, name string) (stop func(), err error) {
	// The watch outlives the command, and has no timeout, so that it survives outages.
	ctx, cancel := context.WithCancel(wait.WithStepTimeout(context.WithoutCancel(c.Ctx), 0))
	first := make(chan struct{}) // closed after the first event
	done := make(chan error, 1)
	printer := &eventPrinter{}
	begun := false // first is closed
	printEvent := func(e client.DocumentEvent) error {
		text := printer.describe(&e)
		if s.Output == "json" {
			s.Console.Say("", string(documentLine(&e)))
		} else if text != "" {
			s.Console.Say(format.Gray, text)
		}
		if !begun {
			begun = true
			close(first)
		}
		return nil
	}

	go func() {
		err := repl.CatchPanic(func() error {
			// A Seen with only a name says that the shell has no revision of the document yet.
			return heap(s).WatchDocuments(ctx, []client.Seen{{Name: name}}, printEvent)
		})
		if begun && ctx.Err() == nil && err != nil { // the command has returned, so nobody else reports it
			s.Console.Say(format.Red, fmt.Sprintf("error: the watch on %s ended: %v", name, err))
		}
		done <- err
	}()
	stop = func() {
		cancel()
		<-done
	}

	request, cancelRequest := c.RequestContext()
	defer cancelRequest()
	select {
	case <-first:
	case err := <-done: // the watch has failed at once, for example because there is no such namespace
		cancel()
		return nil, err
	case <-request.Done(): // after a mere timeout, the watch continues
		if c.Ctx.Err() != nil { // the user has interrupted the command
			stop()
			return nil, c.Ctx.Err()
		}
		s.Console.Say(format.Gray, fmt.Sprintf("note: no owner of %s has responded yet", name))
	}
	return stop, nil
}

// watchFor prints the events of documents for a limited time. In JSON and CSV, each event is one line.
func watchFor(s *repl.Shell, c *repl.Call, names []string, length time.Duration) (repl.Result, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, length)
	defer cancel()
	seen := make([]client.Seen, len(names))
	for i, name := range names {
		seen[i] = client.Seen{Name: name}
	}

	s.Console.StopPaging()
	c.Progress.Pause() // the events are the output, and silence between them is normal
	defer c.Progress.Resume()
	printer := &eventPrinter{}
	err := heap(s).WatchDocuments(ctx, seen, func(e client.DocumentEvent) error {
		text := printer.describe(&e)
		if s.Output == "json" {
			text = string(documentLine(&e))
		} else if s.Output == "csv" {
			text = format.CSVCell(text)
		}
		if text != "" {
			_, _ = s.Console.Write([]byte(text + "\n"))
			s.Console.Flush()
		}
		return s.Console.Err()
	})
	if err != nil {
		timeIsUp := errors.Is(err, context.DeadlineExceeded) && c.Ctx.Err() == nil
		if !timeIsUp {
			return repl.Result{}, err
		}
	}
	return repl.Result{Printed: true, PrintedJSON: true}, nil // the shell prints nothing more, in any format
}

// documentLine formats an event as JSON.
func documentLine(e *client.DocumentEvent) []byte {
	data, err := e.MarshalJSON()
	if err != nil {
		return nil
	}
	line := append([]byte(`{"cmd":"doc","ok":true,"event":`), format.JSON(e.Kind)...)
	line = append(line, ',')
	line = append(line, data[1:]...) // the event's members, without its opening brace
	return format.EscapeJSON(line)
}

// eventPrinter describes events. It tracks the last known state of each document, which is nil if it does not exist.
type eventPrinter struct {
	known  map[string]*client.Document
	cached map[string]bool // the document's last event came from the cache, and its custom pager had not confirmed it
}

// describe records an event and returns its text, or "" if the event is not worth printing.
func (v *eventPrinter) describe(e *client.DocumentEvent) string {
	if v.known == nil {
		v.known = map[string]*client.Document{}
		v.cached = map[string]bool{}
	}

	d, seenBefore := v.known[e.Name]
	wasCached := v.cached[e.Name]
	v.cached[e.Name] = e.Cached
	name := format.Escape(e.Name, false)

	switch e.Kind {
	case client.DocumentState: // the owners have become unreachable, or reachable again
		if e.Fresh {
			return "the owners of the watched documents are reachable again"
		}
		return fmt.Sprintf("no owner of a watched document has responded for %.1f s; the state shown may be stale",
			float64(e.SinceMS)/1000)
	case client.DocumentCurrent: // the state that was last shown is confirmed
		if wasCached {
			return name + " is up to date"
		}
	case client.DocumentGone:
		if e.Cached {
			return name + " is not cached; waiting for its pager"
		}
		v.known[e.Name] = nil
		if seenBefore {
			return name + " was removed"
		}
		return name + " does not exist yet"
	case client.DocumentRolledBack:
		return "the latest changes to " + name + " were lost: its company's leader failed before writing them to disk"
	case client.DocumentWhole: // the complete document, instead of changes
		v.known[e.Name] = e.Document
		if e.Cached {
			return fmt.Sprintf("%s has %s in the cache; waiting for its pager", name, plural.Count(len(e.Document.Entries), "entry"))
		}
		return fmt.Sprintf("%s has %s", name, plural.Count(len(e.Document.Entries), "entry"))
	case client.DocumentChanged:
		lines := make([]string, len(e.Changes))
		for i := range e.Changes {
			lines[i] = name + ": " + describeChange(&e.Changes[i], d)
			d = client.ReplayDocument(d, e.Changes[i:i+1])
		}
		v.known[e.Name] = d
		return strings.Join(lines, "\n")
	}
	return ""
}

// describeChange says what a change does to d, which is the document before the change.
func describeChange(c *client.DocumentChange, d *client.Document) string {
	e := c.Entry
	at := d.Index(c.Entry.ID)
	if at >= 0 && (c.Kind == client.DocumentRemove || c.Kind == client.DocumentMove) { // these changes carry only the entry's ID
		e = d.Entries[at]
	}
	body := "an empty entry"
	if len(e.Body) > 0 {
		body = format.Escape(string(e.Body), false)
	}

	switch c.Kind {
	case client.DocumentInsert:
		return fmt.Sprintf("added at @%d: %s", c.Index, body)
	case client.DocumentRemove:
		return fmt.Sprintf("removed from @%d: %s", at, body)
	case client.DocumentModify:
		return fmt.Sprintf("@%d is now %s", at, body)
	case client.DocumentMove:
		return fmt.Sprintf("moved from @%d to @%d: %s", at, c.Index, body)
	}

	link := "next"
	if c.Kind == client.DocumentSetHead {
		link = "head"
	}
	if c.Link == "" {
		return "the " + link + " link was removed"
	}
	return fmt.Sprintf("the %s link is now %s", link, format.Escape(c.Link, false))
}

// unwatchDocuments is `doc unwatch`. Without names, it stops all watches.
func unwatchDocuments(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var names []string
	for _, w := range c.Args[1:] {
		if repl.StateOf[watches](s)[w.Text] == nil {
			return repl.Result{}, message.Errorf(message.Missing,
				"this shell is not watching %s; run `doc unwatch` without arguments to stop all watches", message.Quote(w.Text))
		}
		names = append(names, w.Text)
	}

	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(repl.StateOf[watches](s)))
	}
	for _, name := range names {
		if stop := repl.StateOf[watches](s)[name]; stop != nil {
			stop()
			delete(repl.StateOf[watches](s), name)
		}
	}

	text := "no documents were being watched\n"
	if len(names) > 0 {
		text = fmt.Sprintf("stopped watching %s\n", watchedNames(names))
	}
	return repl.Result{Text: text, Fields: []repl.Field{{"unwatched", append([]string{}, names...)}}}, nil
}

// whoWatches is `doc who`.
func whoWatches(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	all, err := heap(s).ListWatchers(c.Ctx, name)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Columns: []string{"node", "watchers", "rev", "newest"},
		Right:   []bool{true, true, true, false},
		Empty:   "no one is watching " + format.Escape(name, false),
		Fields:  []repl.Field{{"name", name}, {"watchers", append([]client.DocumentWatchers{}, all...)}},
	}
	for _, w := range all {
		node := "this shell"
		rev := ""
		newest := "unknown"
		if w.Node != nil { // nil stands for the shell's own client
			node = w.Node.String()
		}
		if w.Rev != 0 {
			rev = strconv.FormatUint(w.Rev, 10)
		}
		if w.Fresh {
			newest = "yes"
		}
		r.Rows = append(r.Rows, []string{node, strconv.Itoa(w.Watchers), rev, newest})
	}
	return r, nil
}

// watches has the functions that stop the background watches of a shell, by document name.
type watches map[string]func()

// unwatchAll stops the watches of a shell that ends.
func unwatchAll(s *repl.Shell) {
	for _, stop := range repl.StateOf[watches](s) {
		stop()
	}
}
