package repl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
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
func (s *Shell) watchKeys(c *call) (result, error) {
	length, err := c.lasting()
	if err != nil {
		return result{}, err
	}
	p := &keyPrinter{table: c.args[1].text, output: s.output}
	if p.options.Prefix, err = c.keyPrefix(); err != nil {
		return result{}, err
	}
	if len(c.args) > 2 {
		if c.args[2].isPattern() {
			return result{}, c.noPatterns(c.args[2], "use --prefix to watch several keys")
		}
		ctx, cancel := c.once()
		defer cancel()
		if p.options.Key, err = s.keyWord(ctx, c); err != nil {
			return result{}, err
		}
		if p.options.Key == "" {
			return result{}, c.usage("the key is empty; omit it to watch the whole table")
		}
	}
	if length > 0 {
		return s.watchKeysFor(c, p, length)
	}
	if !s.interactive() {
		return result{}, c.usage("`kv watch` requires --for in a script, as in `kv watch %s --for 5s`", p.table)
	}
	s.dropEndedKeyWatches()
	if name := p.name(); stateOf[keyWatches](s)[name] == nil {
		if len(stateOf[keyWatches](s)) >= maxWatched {
			return result{}, message.Errorf(message.Busy, "this shell has reached its limit of %d watches on keys; run `kv unwatch` to stop some", maxWatched)
		}
		if err := s.watchKeysBetween(c, p); err != nil {
			return result{}, err
		}
	}
	return result{text: fmt.Sprintf("watching %s; run `kv unwatch` to stop\n", format.Escape(p.name(), false)), fields: []field{{"watching", slices.Sorted(maps.Keys(stateOf[keyWatches](s)))}}}, nil
}

// watchKeysFor prints the events of a watch for a while, one on each line.
func (s *Shell) watchKeysFor(c *call, p *keyPrinter, length time.Duration) (result, error) {
	ctx, cancel := context.WithTimeout(c.ctx, length)
	defer cancel()
	s.con.unpaged()
	c.meter.pause() // the events are the output, and silence between them is normal
	defer c.meter.resume()
	for e, err := range s.tablesHeap().WatchTable(ctx, p.table, p.options) {
		if errors.Is(err, context.DeadlineExceeded) && c.ctx.Err() == nil {
			break
		}
		if err != nil {
			return result{}, err
		}
		if line := p.line(&e); line != "" {
			_, _ = s.con.Write([]byte(line + "\n"))
			s.con.flush()
		}
		if err := s.con.broken(); err != nil {
			return result{}, err
		}
	}
	if !p.complete {
		return result{}, message.Errorf(message.Timeout, "the watch ended before it had read all of %s; allow more time with --for", message.Quote(p.name()))
	}
	return result{printed: true, apart: true}, nil
}

// watchKeysBetween starts a background watch. It returns when the state has been printed, or after the shell's timeout.
func (s *Shell) watchKeysBetween(c *call, p *keyPrinter) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.ctx))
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
	events := s.tablesHeap().WatchTable(ctx, p.table, p.options)
	go func() {
		defer close(w.done)
		err := catchPanic(func() error {
			for e, err := range events {
				if err != nil {
					return err
				}
				if line := p.line(&e); line != "" && p.output == "table" {
					s.con.say(format.Gray, line)
				} else if line != "" {
					s.con.say("", line)
				}
				if e.Kind == client.WatchReady {
					tell(nil)
				}
			}
			return nil
		})
		if err != nil && !tell(err) && ctx.Err() == nil { // the command has returned, so nobody else reports it
			s.con.say(format.Red, fmt.Sprintf("error: %s: %s", format.Escape(p.name(), false), format.Escape(err.Error(), false)))
		}
	}()
	once, end := c.once()
	defer end()
	select {
	case err := <-started:
		if err != nil {
			w.stop()
			return err
		}
	case <-once.Done():
		if c.ctx.Err() != nil {
			w.stop()
			return c.ctx.Err()
		}
		s.con.say(format.Gray, fmt.Sprintf("note: still reading %s", format.Escape(p.name(), false)))
	}
	stateOf[keyWatches](s)[p.name()] = w
	return nil
}

// dropEndedKeyWatches forgets the watches that have ended by themselves, such as those of a dropped table.
func (s *Shell) dropEndedKeyWatches() {
	maps.DeleteFunc(stateOf[keyWatches](s), func(_ string, w *keyWatch) bool {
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
func (s *Shell) stopKeyWatches(table string) []string {
	s.dropEndedKeyWatches()
	names := []string{}
	for _, name := range slices.Sorted(maps.Keys(stateOf[keyWatches](s))) {
		if w := stateOf[keyWatches](s)[name]; table == "" || w.table == table {
			w.stop()
			delete(stateOf[keyWatches](s), name)
			names = append(names, name)
		}
	}
	return names
}

// unwatchKeys is `kv unwatch`.
func (s *Shell) unwatchKeys(c *call) (result, error) {
	table, text := "", "no keys were being watched\n"
	if len(c.args) > 1 {
		table = c.args[1].text
	}
	names := s.stopKeyWatches(table)
	switch {
	case len(names) > 0:
		text = fmt.Sprintf("stopped watching %s\n", format.Escape(strings.Join(names, ", "), false))
	case table != "":
		return result{}, message.Errorf(message.Missing, "this shell is not watching table %s; run `kv unwatch` without arguments to stop all watches on keys", message.Quote(table))
	}
	return result{text: text, fields: []field{{"unwatched", names}}}, nil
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
	return format.Escape(p.words(e, first), false)
}

func (p *keyPrinter) words(e *client.TableEvent, first bool) string {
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
