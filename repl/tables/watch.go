package tables

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// A watch first delivers the current keys: WatchReset, a WatchPut for each key, and then WatchReady. The changes follow. If it
// has missed changes, it starts over with another WatchReset.

// backgroundKeys limits how many of the initial keys a background watch prints as text, because it prints between prompts.
const backgroundKeys = 20

// keyWatch is a `kv watch` that runs in the background.
type keyWatch struct {
	table string
	stop  func()
	done  chan struct{} // closed when it has ended
}

// keyWatches are the background watches of a shell, by the name that `kv watch` prints.
type keyWatches map[string]*keyWatch

// watchKeys is `kv watch`: with --for it prints events until the time is over, and otherwise between prompts.
func watchKeys(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	length, err := c.ForDuration()
	if err != nil {
		return repl.Result{}, err
	}
	p := &keyPrinter{table: c.Args[1].Text, output: s.Output}
	if p.options.Prefix, err = keyPrefix(c); err != nil {
		return repl.Result{}, err
	}
	if len(c.Args) > 2 {
		if c.Args[2].IsPattern() {
			return repl.Result{}, c.NoPatterns(c.Args[2], "use --prefix to watch several keys")
		}
		ctx, cancel := c.RequestContext()
		defer cancel()
		if p.options.Key, err = resolveKey(ctx, s, c); err != nil { // expands an abbreviated content key
			return repl.Result{}, err
		}
		if p.options.Key == "" {
			return repl.Result{}, c.Usage("the key is empty; omit it to watch the whole table")
		}
	}

	if length > 0 {
		return watchKeysFor(s, c, p, length)
	}
	if !s.Interactive() {
		return repl.Result{}, c.Usage("`kv watch` requires --for in a script, as in `kv watch %s --for 5s`", p.table)
	}

	dropEndedKeyWatches(s)
	active := repl.StateOf[keyWatches](s)
	if active[p.name()] == nil {
		if len(active) >= repl.MaxWatched {
			return repl.Result{}, message.Errorf(message.Busy,
				"this shell has reached its limit of %d watches on keys; run `kv unwatch` to stop some", repl.MaxWatched)
		}
		if err := watchKeysInBackground(s, c, p); err != nil {
			return repl.Result{}, err
		}
	}
	return repl.Result{
		Text:   fmt.Sprintf("watching %s; run `kv unwatch` to stop\n", format.Escape(p.name(), false)),
		Fields: []repl.Field{{"watching", slices.Sorted(maps.Keys(active))}},
	}, nil
}

// watchKeysFor prints the events of a watch for a while, one on each line.
func watchKeysFor(s *repl.Shell, c *repl.Call, p *keyPrinter, length time.Duration) (repl.Result, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, length)
	defer cancel()
	s.Console.StopPaging()
	c.Progress.Pause() // the events are the output, and silence between them is normal
	defer c.Progress.Resume()

	for e, err := range heap(s).WatchTable(ctx, p.table, p.options) {
		if errors.Is(err, context.DeadlineExceeded) && c.Ctx.Err() == nil { // the time of --for is over
			break
		}
		if err != nil {
			return repl.Result{}, err
		}
		if line := p.line(&e); line != "" {
			_, _ = s.Console.Write([]byte(line + "\n"))
			s.Console.Flush()
		}
		if err := s.Console.Err(); err != nil {
			return repl.Result{}, err
		}
	}

	if !p.complete { // p.line sets it once all initial keys have arrived
		return repl.Result{}, incompleteWatchError(s, c, p)
	}
	return repl.Result{Printed: true, PrintedJSON: true}, nil // the shell prints nothing more, in any format
}

// incompleteWatchError explains why a watch ended before it had read all initial keys.
func incompleteWatchError(s *repl.Shell, c *repl.Call, p *keyPrinter) error {
	ctx, cancel := c.RequestContext()
	defer cancel()
	companies, _ := s.Heap.Companies(ctx) // only to find the cause

	lacksMajority := func(x client.Company) bool { return x.ID != 0 && 2*x.Alive <= len(x.Owners) } // 0 is the directory
	if i := slices.IndexFunc(companies, lacksMajority); i >= 0 {
		return message.Errorf(message.Unavailable,
			"the watch could not read all of %s: company %s has no majority; run `status` for advice",
			message.Quote(p.name()), companies[i].ID)
	}
	return message.Errorf(message.Timeout,
		"the watch ended before it had read all of %s; allow more time with --for", message.Quote(p.name()))
}

// watchKeysInBackground starts a goroutine that prints the events of a watch, and waits for the first of four outcomes:
//
//   - The initial keys have been printed. The watch continues.
//   - The shell's timeout has passed. The watch continues too, and prints any later error itself.
//   - The watch has failed, and the command returns its error.
//   - The user has interrupted the command, which stops the watch.
func watchKeysInBackground(s *repl.Shell, c *repl.Call, p *keyPrinter) error {
	// The watch outlives the command, and has no timeout, so that it survives outages.
	ctx, cancel := context.WithCancel(wait.WithStepTimeout(context.WithoutCancel(c.Ctx), 0))

	// tellCommand passes the outcome of the start to this command, unless the command has already returned.
	started := make(chan error)
	returned := make(chan struct{})
	defer close(returned)
	tellCommand := func(err error) (received bool) {
		select {
		case started <- err:
			return true
		case <-returned:
		case <-ctx.Done():
		}
		return false
	}

	w := &keyWatch{table: p.table, done: make(chan struct{})}
	w.stop = func() {
		cancel()
		<-w.done
	}
	p.background = true
	events := heap(s).WatchTable(ctx, p.table, p.options)

	go func() {
		defer close(w.done)
		err := repl.CatchPanic(func() error {
			for e, err := range events {
				if err != nil {
					return err
				}
				line := p.line(&e)
				if line != "" && p.output == "table" {
					s.Console.Say(format.Gray, line)
				} else if line != "" {
					s.Console.Say("", line)
				}
				if e.Kind == client.WatchReady {
					tellCommand(nil) // after a later reset, the command has returned, and this does nothing
				}
			}
			return nil
		})
		if err == nil {
			return
		}
		received := tellCommand(err)
		if !received && ctx.Err() == nil { // the command has returned, so nobody else reports it
			s.Console.Say(format.Red, fmt.Sprintf("error: %s: %s", format.Escape(p.name(), false), format.Escape(err.Error(), false)))
		}
	}()

	// Wait for the outcome of the start.
	request, cancelRequest := c.RequestContext()
	defer cancelRequest()
	select {
	case err := <-started:
		if err != nil {
			w.stop()
			return err
		}
	case <-request.Done(): // after a mere timeout, the watch continues
		if c.Ctx.Err() != nil { // the user has interrupted the command
			w.stop()
			return c.Ctx.Err()
		}
		s.Console.Say(format.Gray, fmt.Sprintf("note: still reading %s", format.Escape(p.name(), false)))
	}
	repl.StateOf[keyWatches](s)[p.name()] = w
	return nil
}

// dropEndedKeyWatches forgets the watches that have ended by themselves, such as those of a dropped table.
func dropEndedKeyWatches(s *repl.Shell) {
	maps.DeleteFunc(repl.StateOf[keyWatches](s), func(_ string, w *keyWatch) bool {
		select {
		case <-w.done:
			w.stop() // releases its context
			return true
		default:
			return false
		}
	})
}

// stopKeyWatches ends the background watches on a table, or all if table is empty, and returns their names.
func stopKeyWatches(s *repl.Shell, table string) []string {
	dropEndedKeyWatches(s)
	active := repl.StateOf[keyWatches](s)
	names := []string{}
	for _, name := range slices.Sorted(maps.Keys(active)) {
		w := active[name]
		if table == "" || w.table == table {
			w.stop()
			delete(active, name)
			names = append(names, name)
		}
	}
	return names
}

// unwatchKeys is `kv unwatch`.
func unwatchKeys(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	table := ""
	text := "no keys were being watched\n"
	if len(c.Args) > 1 {
		table = c.Args[1].Text
	}
	names := stopKeyWatches(s, table)
	switch {
	case len(names) > 0:
		text = fmt.Sprintf("stopped watching %s\n", format.Escape(strings.Join(names, ", "), false))
	case table != "":
		return repl.Result{}, message.Errorf(message.Missing,
			"this shell is not watching table %s; run `kv unwatch` without arguments to stop all watches on keys",
			message.Quote(table))
	}
	return repl.Result{Text: text, Fields: []repl.Field{{"unwatched", names}}}, nil
}

// keyPrinter formats the events of one watch.
type keyPrinter struct {
	table      string
	options    client.WatchOptions
	output     string // the shell's output format
	background bool

	begun    bool // an event has been formatted
	complete bool // all initial keys have been read at least once
	reading  bool // the initial keys are being read: after WatchReset, and before WatchReady
	keys     int  // puts since the reset
}

// name describes what is watched: TABLE, TABLE/KEY or TABLE/PREFIX*.
func (p *keyPrinter) name() string {
	switch {
	case p.options.Key != "":
		return p.table + "/" + p.options.Key
	case p.options.Prefix != "":
		return p.table + "/" + p.options.Prefix + "*"
	}
	return p.table
}

// line updates the printer's state with an event, and formats the event without a final newline. It returns "" if the event is
// not shown.
func (p *keyPrinter) line(e *client.TableEvent) string {
	first := !p.begun
	p.begun = true
	switch e.Kind {
	case client.WatchReset:
		p.reading = true
		p.keys = 0
	case client.WatchPut:
		p.keys++
	case client.WatchReady:
		p.reading = false
		p.complete = true
	}

	switch p.output {
	case "json":
		return p.jsonLine(e)
	case "csv":
		return csvLine(e, first)
	}
	return format.Escape(p.describe(e, first), false)
}

// jsonLine formats an event as the shell's line of JSON.
func (p *keyPrinter) jsonLine(e *client.TableEvent) string {
	data, _ := e.MarshalJSON() // it cannot fail
	line := fmt.Appendf(nil, `{"cmd":"kv","ok":true,"event":%s,"table":%s`, format.JSON(e.Kind), format.JSON(p.table))
	if len(data) > len("{}") { // the event has members
		line = append(line, ',')
	}
	line = append(line, data[1:]...) // the event's members, without its opening brace
	return string(format.EscapeJSON(line))
}

// csvLine formats an event as a CSV record. The first event is preceded by the header.
func csvLine(e *client.TableEvent, first bool) string {
	var header, version, left string
	if first {
		header = "event,key,value,version,ms_left\n"
	}
	if e.Row.Version != 0 {
		version = format.Plain(e.Row.Version)
	}
	if e.Row.LeftMS != 0 {
		left = format.Plain(e.Row.LeftMS)
	}
	cells := []string{e.Kind, format.CSVCell(e.Row.Key), format.CSVCell(string(e.Row.Value)), version, left}
	return header + strings.Join(cells, ",")
}

// describe formats an event as a sentence. It returns "" if the event is not shown.
func (p *keyPrinter) describe(e *client.TableEvent, first bool) string {
	key := p.table + "/" + e.Row.Key
	tooManyKeys := p.background && p.keys > backgroundKeys

	switch e.Kind {
	case client.WatchReset:
		if first {
			return ""
		}
		return "some changes to " + p.name() + " were missed; its whole state follows"
	case client.WatchReady:
		switch {
		case p.options.Key != "" && p.keys == 0:
			return p.name() + " does not exist yet"
		case tooManyKeys:
			return fmt.Sprintf("%s has %d keys, of which the first %d are shown; changes follow", p.name(), p.keys, backgroundKeys)
		case p.options.Key == "":
			return fmt.Sprintf("%s has %s; changes follow", p.name(), plural.Count(p.keys, "key"))
		}
	case client.WatchState: // a company has become unreachable, or reachable again
		if e.Silence == 0 {
			return "the owners of " + p.name() + " are reachable again"
		}
		return fmt.Sprintf("a company of %s has not responded for %.1f s; the state shown may be stale", p.name(), e.Silence.Seconds())
	case client.WatchRemove:
		return key + " was removed"
	case client.WatchExpire:
		return key + " expired"
	case client.WatchPut:
		if p.reading && tooManyKeys {
			return ""
		}
		return fmt.Sprintf("%s @%s = %s%s", key, message.IndexText(e.Row.Version), valuePreview(e.Row), expiresIn(", ", e.Row))
	}
	return ""
}
