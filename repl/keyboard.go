package repl

import (
	"errors"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/chzyer/readline"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl/internal/format"
)

// keyboard is what the library reads: only keys that it knows, one at a time, so that nothing lies in its buffer when a
// command begins. For all else it gets a carrier, which does nothing there, and the terminal takes the event by itself.
type keyboard struct {
	in *input

	mu     sync.Mutex // guards what follows
	keys   tty.Keys
	events []tty.Event // each announced by a carrier

	searching bool // the library searches its history for what is typed
}

// carrier is a key that only ends a search of the history, once the library draws nothing.
const carrier = readline.CharCtrlL

const (
	readAtOnce = 4096                 // as much as a terminal's queue holds
	flood      = 1024                 // bytes that no hand typed: more will follow at once
	floodPause = 5 * time.Millisecond // between the parts of it

	searches    = "\x12\x13" // keys that begin a search or go on with it
	erases      = "\b\x7f"   // keys that do not end one
	longestWord = 256        // that is searched for
)

// known are the keys that the library has, as it wants them.
var known = map[tty.Key]string{
	tty.Up:         string(rune(readline.CharPrev)),
	tty.Down:       string(rune(readline.CharNext)),
	tty.Left:       string(rune(readline.CharBackward)),
	tty.Right:      string(rune(readline.CharForward)),
	tty.Home:       string(rune(readline.CharLineStart)),
	tty.End:        string(rune(readline.CharLineEnd)),
	tty.WordLeft:   "\x1bb",
	tty.WordRight:  "\x1bf",
	tty.DeleteWord: "\x1bd",
	tty.EraseWord:  string(rune(readline.CharCtrlW)),
}

// controls are the control characters that the library knows. It would write others into the line; NUL would end its
// input, Ctrl-Z stop the parent, too, and Ctrl-T lose the cursor in a line of one character.
const controls = "\x01\x02\x03\x04\x05\x06\a\b\t\n\v\r\x0e\x10\x12\x13\x15\x17\x19\x7f"

// Read gives the library its next key.
func (k *keyboard) Read(p []byte) (int, error) {
	for {
		k.mu.Lock()
		e, ok := k.keys.Next()
		if ok {
			n := copy(p, k.translate(e))
			k.mu.Unlock()
			return n, nil
		}
		patience := k.keys.Patience()
		k.mu.Unlock()
		if err := k.more(patience); err != nil {
			return 0, err
		}
	}
}

// more reads what there is, and all that comes at once behind it: then a long paste is one text.
func (k *keyboard) more(patience time.Duration) error {
	buf := make([]byte, readAtOnce)
	for total := 0; ; {
		n, err := k.in.ReadFor(buf, patience)
		if errors.Is(err, errNoInput) {
			if total == 0 {
				k.mu.Lock()
				defer k.mu.Unlock()
				k.keys.Flush()
			}
			return nil
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return io.EOF
		}
		k.mu.Lock()
		k.keys.Feed(buf[:n])
		k.mu.Unlock()
		if total += n; n < flood || total > tty.MostText {
			return nil
		}
		patience = floodPause
	}
}

// translate is what the library reads for an event.
func (k *keyboard) translate(e tty.Event) string {
	keys := known[e.Key]
	switch {
	case e.Key == tty.Text && k.typed(e.Text):
		return string(e.Text)
	case e.Key == tty.Control && strings.IndexByte(controls, e.Code) >= 0:
		keys = string(rune(e.Code))
	case keys == "":
		k.events = append(k.events, e)
		keys = string(rune(carrier))
	}
	k.searching = strings.Contains(searches, keys) || k.searching && strings.Contains(erases, keys)
	return keys
}

// typed says whether the library takes a text rune by rune: one that a hand typed, or a word to search for.
func (k *keyboard) typed(text []byte) bool {
	r, n := utf8.DecodeRune(text)
	return n == len(text) && unicode.IsPrint(r) && r != utf8.RuneError || k.searching && len(text) < longestWord && format.Printable(string(text), false)
}

// take is the event that a carrier announced.
func (k *keyboard) take() tty.Event {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.events) == 0 {
		return tty.Event{}
	}
	e := k.events[0]
	k.events = k.events[1:]
	return e
}

// waiting says whether more was typed already, so that the line need not be shown before that is in it.
func (k *keyboard) waiting() bool {
	k.mu.Lock()
	held := k.keys.Waiting()
	k.mu.Unlock()
	return held || k.in.Ready()
}

// drop forgets what was typed ahead.
func (k *keyboard) drop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys.Drop()
}

func (k *keyboard) Close() error {
	k.in.Stop()
	return nil
}
