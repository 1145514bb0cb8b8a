package repl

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
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// watchDocuments is `doc watch`: with --for it waits and prints what happens, and otherwise it is told between prompts.
func (s *Shell) watchDocuments(c *call) (result, error) {
	length, err := c.lasting()
	if err != nil {
		return result{}, err
	}
	var names []string
	for _, w := range c.args[1:] {
		if w.isPattern() {
			return result{}, c.noPatterns(w, "name each document")
		}
		if !slices.Contains(names, w.text) {
			names = append(names, w.text)
		}
	}
	if length > 0 {
		return s.watchFor(c, names, length)
	}
	if !s.interactive() {
		return result{}, c.usage("`doc watch` requires --for in a script, as in `doc watch %s --for 5s`", names[0])
	}
	if len(stateOf[watches](s))+len(names) > maxWatched {
		return result{}, message.Errorf(message.Busy, "this shell is already watching %d documents, and the limit is %d; run `doc unwatch` to stop watching some", len(stateOf[watches](s)), maxWatched)
	}
	for _, name := range names {
		if stateOf[watches](s)[name] != nil {
			continue
		}
		stop, err := s.watchBetween(c, name)
		if err != nil {
			return result{}, err
		}
		stateOf[watches](s)[name] = stop
	}
	return result{text: fmt.Sprintf("watching %s; run `doc unwatch` to stop\n", watchedNames(names)), fields: []field{{"watching", slices.Sorted(maps.Keys(stateOf[watches](s)))}}}, nil
}

func watchedNames(names []string) string {
	if len(names) == 1 {
		return format.Escape(names[0], false)
	}
	return fmt.Sprintf("%d documents", len(names))
}

// watchBetween tells what becomes of a document while the user does something else. It returns when the first event has come.
func (s *Shell) watchBetween(c *call, name string) (stop func(), err error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.ctx))
	first, done := make(chan struct{}), make(chan error, 1)
	v := &documentViewer{}
	begun := false
	tell := func(e client.DocumentEvent) error {
		if text := v.words(&e); s.output == "json" {
			s.con.say("", string(documentLine(&e)))
		} else if text != "" {
			s.con.say(format.Gray, text)
		}
		if !begun {
			begun = true
			close(first)
		}
		return nil
	}
	go func() {
		err := catchPanic(func() error { return s.documentsHeap().WatchDocuments(ctx, []client.Seen{{Name: name}}, tell) })
		if begun && ctx.Err() == nil && err != nil { // the command has returned, so nobody else reports it
			s.con.say(format.Red, fmt.Sprintf("error: the watch on %s ended: %v", name, err))
		}
		done <- err
	}()
	stop = func() {
		cancel()
		<-done
	}
	once, end := c.once()
	defer end()
	select {
	case <-first:
	case err := <-done: // there is no such namespace
		cancel()
		return nil, err
	case <-once.Done():
		if c.ctx.Err() != nil {
			stop()
			return nil, c.ctx.Err()
		}
		s.con.say(format.Gray, fmt.Sprintf("note: no owner of %s has responded yet", name))
	}
	return stop, nil
}

// watchFor prints what becomes of documents for a while: in JSON and CSV an event a line.
func (s *Shell) watchFor(c *call, names []string, length time.Duration) (result, error) {
	ctx, cancel := context.WithTimeout(c.ctx, length)
	defer cancel()
	seen := make([]client.Seen, len(names))
	for i, name := range names {
		seen[i] = client.Seen{Name: name}
	}
	s.con.unpaged()
	c.meter.pause() // the events are the output, and silence between them is normal
	defer c.meter.resume()
	v := &documentViewer{}
	err := s.documentsHeap().WatchDocuments(ctx, seen, func(e client.DocumentEvent) error {
		text := v.words(&e)
		if s.output == "json" {
			text = string(documentLine(&e))
		} else if s.output == "csv" {
			text = format.CSVCell(text)
		}
		if text != "" {
			_, _ = s.con.Write([]byte(text + "\n"))
			s.con.flush()
		}
		return s.con.broken()
	})
	if err != nil && !(errors.Is(err, context.DeadlineExceeded) && c.ctx.Err() == nil) {
		return result{}, err
	}
	return result{printed: true, apart: true}, nil
}

// documentLine is an event as a script gets it.
func documentLine(e *client.DocumentEvent) []byte {
	data, err := e.MarshalJSON()
	if err != nil {
		return nil
	}
	line := append([]byte(`{"cmd":"doc","ok":true,"event":`), format.JSON(e.Kind)...)
	return format.EscapeJSON(append(append(line, ','), data[1:]...))
}

// documentViewer puts events into words. It has the documents as they were told, nil for one that is not there.
type documentViewer struct {
	known  map[string]*client.Document
	cached map[string]bool // the last event was one that a custom pager had not confirmed
}

func (v *documentViewer) words(e *client.DocumentEvent) string {
	if v.known == nil {
		v.known, v.cached = map[string]*client.Document{}, map[string]bool{}
	}
	d, again := v.known[e.Name]
	cached := v.cached[e.Name]
	v.cached[e.Name] = e.Cached
	name := format.Escape(e.Name, false)
	switch e.Kind {
	case client.DocumentState:
		if e.Fresh {
			return "the owners of the watched documents are reachable again"
		}
		return fmt.Sprintf("no owner of a watched document has responded for %.1f s; the state shown may be stale", float64(e.SinceMS)/1000)
	case client.DocumentCurrent:
		if cached {
			return name + " is up to date"
		}
	case client.DocumentGone:
		if e.Cached {
			return name + " is not cached; waiting for its pager"
		}
		if v.known[e.Name] = nil; again {
			return name + " was removed"
		}
		return name + " does not exist yet"
	case client.DocumentFell:
		return "the latest changes to " + name + " were lost: its company's leader failed before writing them to disk"
	case client.DocumentWhole:
		if v.known[e.Name] = e.Document; e.Cached {
			return fmt.Sprintf("%s has %s in the cache; waiting for its pager", name, entries(len(e.Document.Entries)))
		}
		return fmt.Sprintf("%s has %s", name, entries(len(e.Document.Entries)))
	case client.DocumentChanged:
		lines := make([]string, len(e.Changes))
		for i := range e.Changes {
			lines[i] = name + ": " + changeWords(&e.Changes[i], d)
			d = client.ReplayDocument(d, e.Changes[i:i+1])
		}
		v.known[e.Name] = d
		return strings.Join(lines, "\n")
	}
	return ""
}

// changeWords says what a change does to a document.
func changeWords(c *client.DocumentChange, d *client.Document) string {
	e, at := c.Entry, d.Index(c.Entry.ID)
	if at >= 0 && (c.Kind == client.DocumentRemove || c.Kind == client.DocumentMove) {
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

// unwatchDocuments is `doc unwatch`. Without names it ends all.
func (s *Shell) unwatchDocuments(c *call) (result, error) {
	var names []string
	for _, w := range c.args[1:] {
		if stateOf[watches](s)[w.text] == nil {
			return result{}, message.Errorf(message.Missing, "this shell is not watching %s; run `doc unwatch` without arguments to stop all watches", message.Quote(w.text))
		}
		names = append(names, w.text)
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(stateOf[watches](s)))
	}
	for _, name := range names {
		if stop := stateOf[watches](s)[name]; stop != nil {
			stop()
			delete(stateOf[watches](s), name)
		}
	}
	text := "no documents were being watched\n"
	if len(names) > 0 {
		text = fmt.Sprintf("stopped watching %s\n", watchedNames(names))
	}
	return result{text: text, fields: []field{{"unwatched", append([]string{}, names...)}}}, nil
}

// whoWatches is `doc who`.
func (s *Shell) whoWatches(c *call) (result, error) {
	name := c.args[1].text
	all, err := s.documentsHeap().WhoWatches(c.ctx, name)
	if err != nil {
		return result{}, err
	}
	r := result{columns: []string{"node", "watchers", "rev", "newest"}, right: []bool{true, true, true, false}, empty: "no one is watching " + format.Escape(name, false),
		fields: []field{{"name", name}, {"watchers", append([]client.DocumentWatchers{}, all...)}}}
	for _, w := range all {
		node, rev, newest := "this shell", "", "unknown"
		if w.Node != nil {
			node = w.Node.String()
		}
		if w.Rev != 0 {
			rev = strconv.FormatUint(w.Rev, 10)
		}
		if w.Fresh {
			newest = "yes"
		}
		r.rows = append(r.rows, []string{node, strconv.Itoa(w.Watchers), rev, newest})
	}
	return r, nil
}

// watches has the functions that stop the background watches of a shell, by document name.
type watches map[string]func()

// unwatchAll stops the watches of a shell that ends.
func (s *Shell) unwatchAll() {
	for _, stop := range stateOf[watches](s) {
		stop()
	}
}
