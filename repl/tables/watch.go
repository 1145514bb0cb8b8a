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
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// backgroundKeys is how many keys of the state a background watch prints as text, because it prints between prompts.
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
		if p.options.Key, err = resolveKey(ctx, s, c); err != nil {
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
	if name := p.name(); repl.StateOf[keyWatches](s)[name] == nil {
		if len(repl.StateOf[keyWatches](s)) >= repl.MaxWatched {
			return repl.Result{}, message.Errorf(message.Busy, "this shell has reached its limit of %d watches on keys; run `kv unwatch` to stop some", repl.MaxWatched)
		}
		if err := watchKeysInBackground(s, c, p); err != nil {
			return repl.Result{}, err
		}
	}
	return repl.Result{Text: fmt.Sprintf("watching %s; run `kv unwatch` to stop\n", format.Escape(p.name(), false)), Fields: []repl.Field{{"watching", slices.Sorted(maps.Keys(repl.StateOf[keyWatches](s)))}}}, nil
}

// watchKeysFor prints the events of a watch for a while, one on each line.
func watchKeysFor(s *repl.Shell, c *repl.Call, p *keyPrinter, length time.Duration) (repl.Result, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, length)
	defer cancel()
	s.Console.StopPaging()
	c.Progress.Pause() // the events are the output, and silence between them is normal
	defer c.Progress.Resume()
	for e, err := range heap(s).WatchTable(ctx, p.table, p.options) {
		if errors.Is(err, context.DeadlineExceeded) && c.Ctx.Err() == nil {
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
	if !p.complete {
		ctx, cancel := c.RequestContext()
		defer cancel()
		companies, _ := s.Heap.Companies(ctx) // only to find the cause
		if i := slices.IndexFunc(companies, func(x client.Company) bool { return x.ID != 0 && 2*x.Alive <= len(x.Owners) }); i >= 0 {
			return repl.Result{}, message.Errorf(message.Unavailable, "the watch could not read all of %s: company %s has no majority; run `status` for advice", message.Quote(p.name()), companies[i].ID)
		}
		return repl.Result{}, message.Errorf(message.Timeout, "the watch ended before it had read all of %s; allow more time with --for", message.Quote(p.name()))
	}
	return repl.Result{Printed: true, PrintedJSON: true}, nil
}

// watchKeysInBackground starts a background watch. It returns when the state has been printed, or after the shell's timeout.
func watchKeysInBackground(s *repl.Shell, c *repl.Call, p *keyPrinter) error {
	ctx, cancel := context.WithCancel(wait.WithStepTimeout(context.WithoutCancel(c.Ctx), 0)) // it outlasts outages
	started, returned := make(chan error), make(chan struct{})
	defer close(returned)
	tell := func(err error) (received bool) {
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
				if line := p.line(&e); line != "" && p.output == "table" {
					s.Console.Say(format.Gray, line)
				} else if line != "" {
					s.Console.Say("", line)
				}
				if e.Kind == client.WatchReady {
					tell(nil)
				}
			}
			return nil
		})
		if err != nil && !tell(err) && ctx.Err() == nil { // the command has returned, so nobody else reports it
			s.Console.Say(format.Red, fmt.Sprintf("error: %s: %s", format.Escape(p.name(), false), format.Escape(err.Error(), false)))
		}
	}()
	once, end := c.RequestContext()
	defer end()
	select {
	case err := <-started:
		if err != nil {
			w.stop()
			return err
		}
	case <-once.Done():
		if c.Ctx.Err() != nil {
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
			w.stop()
			return true
		default:
			return false
		}
	})
}

// stopKeyWatches ends the background watches on a table, or all if table is empty, and returns their names.
func stopKeyWatches(s *repl.Shell, table string) []string {
	dropEndedKeyWatches(s)
	names := []string{}
	for _, name := range slices.Sorted(maps.Keys(repl.StateOf[keyWatches](s))) {
		if w := repl.StateOf[keyWatches](s)[name]; table == "" || w.table == table {
			w.stop()
			delete(repl.StateOf[keyWatches](s), name)
			names = append(names, name)
		}
	}
	return names
}

// unwatchKeys is `kv unwatch`.
func unwatchKeys(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	table, text := "", "no keys were being watched\n"
	if len(c.Args) > 1 {
		table = c.Args[1].Text
	}
	names := stopKeyWatches(s, table)
	switch {
	case len(names) > 0:
		text = fmt.Sprintf("stopped watching %s\n", format.Escape(strings.Join(names, ", "), false))
	case table != "":
		return repl.Result{}, message.Errorf(message.Missing, "this shell is not watching table %s; run `kv unwatch` without arguments to stop all watches on keys", message.Quote(table))
	}
	return repl.Result{Text: text, Fields: []repl.Field{{"unwatched", names}}}, nil
}

// keyPrinter formats the events of one watch.
type keyPrinter struct {
	table      string
	options    client.WatchOptions
	output     string
	background bool

	begun    bool // an event has been formatted
	complete bool // the state has been complete once
	reading  bool // between a reset and its ready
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

// line formats an event without a final newline. It returns "" if the event is not shown.
func (p *keyPrinter) line(e *client.TableEvent) string {
	first := !p.begun
	switch p.begun = true; e.Kind {
	case client.WatchReset:
		p.reading, p.keys = true, 0
	case client.WatchPut:
		p.keys++
	case client.WatchReady:
		p.reading, p.complete = false, true
	}
	switch p.output {
	case "json":
		data, _ := e.MarshalJSON() // it cannot fail
		line := fmt.Appendf(nil, `{"cmd":"kv","ok":true,"event":%s,"table":%s`, format.JSON(e.Kind), format.JSON(p.table))
		if len(data) > len("{}") {
			line = append(line, ',')
		}
		return string(format.EscapeJSON(append(line, data[1:]...)))
	case "csv":
		header, version, left := "", "", ""
		if first {
			header = "event,key,value,version,ms_left\n"
		}
		if e.Row.Version != 0 {
			version = format.Plain(e.Row.Version)
		}
		if e.Row.LeftMS != 0 {
			left = format.Plain(e.Row.LeftMS)
		}
		return header + strings.Join([]string{e.Kind, format.CSVCell(e.Row.Key), format.CSVCell(string(e.Row.Value)), version, left}, ",")
	}
	return format.Escape(p.describe(e, first), false)
}

func (p *keyPrinter) describe(e *client.TableEvent, first bool) string {
	key := p.table + "/" + e.Row.Key
	switch {
	case e.Kind == client.WatchReset && first:
		return ""
	case e.Kind == client.WatchReset:
		return "some changes to " + p.name() + " were missed; its whole state follows"
	case e.Kind == client.WatchReady && p.options.Key != "" && p.keys == 0:
		return p.name() + " does not exist yet"
	case e.Kind == client.WatchReady && p.background && p.keys > backgroundKeys:
		return fmt.Sprintf("%s has %d keys, of which the first %d are shown; changes follow", p.name(), p.keys, backgroundKeys)
	case e.Kind == client.WatchReady && p.options.Key == "":
		return fmt.Sprintf("%s has %s; changes follow", p.name(), format.Count(p.keys, "key"))
	case e.Kind == client.WatchState && e.Silence == 0:
		return "the owners of " + p.name() + " are reachable again"
	case e.Kind == client.WatchState:
		return fmt.Sprintf("a company of %s has not responded for %.1f s; the state shown may be stale", p.name(), e.Silence.Seconds())
	case e.Kind == client.WatchRemove:
		return key + " was removed"
	case e.Kind == client.WatchExpire:
		return key + " expired"
	case e.Kind != client.WatchPut, p.background && p.reading && p.keys > backgroundKeys:
		return ""
	}
	return fmt.Sprintf("%s @%s = %s%s", key, message.IndexText(e.Row.Version), valuePreview(e.Row), expiresIn(", ", e.Row))
}
