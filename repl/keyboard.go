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

// keyboard is the input of readline. It decodes the terminal's bytes into events, and passes them on one at a time, so that
// readline's buffer is empty when a command starts.
//
// readline receives only the keys that it handles correctly. Any other event, such as a paste or PageUp, is queued in events, and
// readline receives the placeholder key carrier instead. readline reports that key to terminal.pressed, which calls take to get the
// real event.
type keyboard struct {
	in *input

	mu     sync.Mutex  // guards what follows
	keys   tty.Keys    // the decoder, with the bytes that have been read but not yet delivered
	events []tty.Event // each announced by a carrier

	searching bool // readline is searching its history
}

// carrier is the key that stands in for a queued event. Ctrl-L suits because it normally just redraws the screen, and readline draws
// nothing here. Its only remaining effect is to end a history search.
const carrier = readline.CharCtrlL

const (
	readAtOnce = 4096                 // the size of a terminal's input queue
	pasteRead  = 1024                 // a read this large is a paste, and more may follow
	pastePause = 5 * time.Millisecond // how long to wait for the next part of a paste

	searchKeys     = "\x12\x13" // Ctrl-R and Ctrl-S, which start or continue a search
	eraseKeys      = "\b\x7f"   // Ctrl-H and Backspace, which do not end a search
	maxSearchPaste = 256        // limits the text that is pasted into a search
)

// readlineKeys maps keys to the bytes that readline expects for them.
var readlineKeys = map[tty.Key]string{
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

// safeControls are the control characters that readline handles correctly. It would insert most others into the line. NUL would end
// its input, Ctrl-Z would also stop the parent process, and Ctrl-T would lose the cursor in a line of one character.
const safeControls = "\x01\x02\x03\x04\x05\x06\a\b\t\n\v\r\x0e\x10\x12\x13\x15\x17\x19\x7f"

// Read returns the next key for readline.
func (k *keyboard) Read(p []byte) (int, error) {
	for {
		k.mu.Lock()
		e, ok := k.keys.Next()
		if ok {
			n := copy(p, k.translate(e))
			k.mu.Unlock()
			return n, nil
		}
		timeout := k.keys.Timeout()
		k.mu.Unlock()

		if err := k.fill(timeout); err != nil {
			return 0, err
		}
	}
}

// fill reads the available input and whatever follows immediately, so that a long paste becomes one event.
func (k *keyboard) fill(timeout time.Duration) error {
	buf := make([]byte, readAtOnce)
	for total := 0; ; {
		n, err := k.in.ReadFor(buf, timeout)
		if errors.Is(err, errNoInput) {
			if total == 0 { // the rest of an escape sequence has not come, so decode the bytes as they are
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

		total += n
		if n < pasteRead || total > tty.MaxPaste {
			return nil
		}
		timeout = pastePause
	}
}

// translate returns the bytes that readline receives for an event.
func (k *keyboard) translate(e tty.Event) string {
	keys := readlineKeys[e.Key]
	switch {
	case e.Key == tty.Text && k.passesThrough(e.Text):
		return string(e.Text)
	case e.Key == tty.Control && strings.IndexByte(safeControls, e.Code) >= 0:
		keys = string(rune(e.Code))
	case keys == "": // readline has no key for the event
		k.events = append(k.events, e)
		keys = string(rune(carrier))
	}

	// Track whether readline is in a history search, because pasted text must then reach it directly.
	staysInSearch := k.searching && strings.Contains(eraseKeys, keys)
	k.searching = staysInSearch || strings.Contains(searchKeys, keys)
	return keys
}

// passesThrough reports whether text goes to readline directly: a single typed character, or a search term.
func (k *keyboard) passesThrough(text []byte) bool {
	r, n := utf8.DecodeRune(text)
	if oneCharacter := n == len(text) && unicode.IsPrint(r) && r != utf8.RuneError; oneCharacter {
		return true
	}
	return k.searching && len(text) < maxSearchPaste && format.Printable(string(text), false)
}

// take returns the event that a carrier announced.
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

// waiting reports whether more input is pending, in which case the line need not be redrawn yet.
func (k *keyboard) waiting() bool {
	k.mu.Lock()
	held := k.keys.Waiting()
	k.mu.Unlock()
	return held || k.in.Ready()
}

// drop discards the type-ahead that has been read, and returns it.
func (k *keyboard) drop() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys.Drop()
}

func (k *keyboard) Close() error {
	k.in.Stop()
	return nil
}
