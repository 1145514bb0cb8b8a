package terminal

import (
	"bytes"
	"strings"
	"time"
	"unicode/utf8"
)

// Key identifies a key.
type Key int

// The keys. Any key that a line editor does not use is Unknown.
const (
	Unknown    Key = iota
	Text           // Event.Text was typed or pasted
	Control        // Event.Code is the control character, which includes Enter, Tab and Backspace
	Up             // the arrows
	Down           //
	Left           //
	Right          //
	WordLeft       // an arrow with Ctrl or Alt, or Alt-b
	WordRight      // Alt-f
	Home           //
	End            //
	PageUp         //
	PageDown       //
	Delete         // the character after the cursor
	DeleteWord     // the word after the cursor
	EraseWord      // the word before the cursor
)

// Event is a key press or a run of text.
type Event struct {
	Key    Key
	Code   byte   // for Control
	Text   []byte // for Text
	Pasted bool   // it came from a bracketed paste, so its newlines are text
}

// The escape codes of bracketed paste mode. In that mode, the terminal sends pasteBegins before pasted text and pasteEnds after
// it, so that a pasted newline or tab is not taken for a key press.
const (
	AskForMarks = "\x1b[?2004h" // turns the mode on
	NoMarks     = "\x1b[?2004l" // turns it off
	pasteBegins = "\x1b[200~"
	pasteEnds   = "\x1b[201~"
)

const (
	interrupt = 3 // Ctrl-C
	tab       = '\t'
	escape    = 0x1b
	erase     = 0x7f // DEL, which the Backspace key sends

	// MaxPaste is the longest paste that is kept whole. A longer one is cut to MaxPaste+1 bytes, so that the line is refused as
	// too long, and does not run in a truncated form.
	MaxPaste = 16 << 20

	keyTimeout   = 500 * time.Millisecond // the longest gap between the bytes of one key, even on a slow connection
	burstTimeout = 20 * time.Millisecond  // the longest gap within input that is pasted or sent by a program
	maxSequence  = 32                     // the most bytes in a key's escape sequence
)

// Keys decodes terminal input. Call Feed, then Next until it returns false, and Flush if no input arrives within Timeout.
//
// It is in one of three modes:
//
//	normal             Next returns keys and text. The opening code of a paste leads to the next mode.
//	pasting            Input collects in paste, which the closing code returns as one Event. Ctrl-C leads to the next mode.
//	pasting, dropping  Input is discarded, until the closing code or a Flush.
type Keys struct {
	buf      []byte // the input that has not been decoded
	burst    bool   // the last Feed had several bytes, which is faster than typing
	pasting  bool   // a bracketed paste has begun, and not ended
	dropping bool   // the paste was interrupted, and its rest is discarded
	paste    []byte // the text of the paste so far
	flushed  bool   // Flush was called since the last Feed, so an incomplete sequence in buf is taken as it is
}

// Feed appends input.
func (k *Keys) Feed(p []byte) {
	k.burst = len(p) > 1
	k.flushed = false
	k.buf = append(k.buf, p...)
}

// Waiting reports whether there is input that Next has not returned.
func (k *Keys) Waiting() bool { return len(k.buf) > 0 }

// Timeout returns how long to wait for the rest of an incomplete sequence, or 0 for no timeout.
func (k *Keys) Timeout() time.Duration {
	switch {
	case k.dropping:
		return keyTimeout
	case k.pasting || len(k.buf) == 0:
		return 0 // a paste ends only with its closing code
	case k.buf[0] == tab: // see whether pasted text follows the tab
		return burstTimeout
	}
	return keyTimeout
}

// Flush signals a timeout, after which Next interprets incomplete input as it is. It also ends an interrupted paste, whose
// closing code may never come.
func (k *Keys) Flush() {
	k.flushed = true
	if k.dropping {
		k.dropping = false
		k.pasting = false
	}
}

// Drop discards all buffered input. It returns the part that has not been decoded.
func (k *Keys) Drop() []byte {
	rest := k.buf
	*k = Keys{}
	return rest
}

// Lines returns the lines of raw terminal input that are not blank, without the codes that bracket a paste.
func Lines(input []byte) (lines []string) {
	text := strings.NewReplacer(pasteBegins, "", pasteEnds, "", "\r", "\n").Replace(string(input))
	for line := range strings.SplitSeq(text, "\n") {
		if strings.TrimSpace(line) != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// Next returns the next event, or false if it needs more input.
func (k *Keys) Next() (Event, bool) {
	for {
		if k.pasting {
			if e, ok := k.pasted(); ok {
				return e, true
			}
			if k.pasting { // still inside the paste; otherwise a discarded paste has just ended
				return Event{}, false
			}
		}
		if len(k.buf) == 0 {
			return Event{}, false
		}

		c := k.buf[0]
		switch {
		case c == escape:
			// n is the length of the escape sequence, or 0 if it is incomplete.
			e, n := parseEscape(k.buf)
			if n == 0 && k.flushed {
				n = len(k.buf) // a key that was cut short, or Escape itself
			}
			if n == 0 {
				return Event{}, false
			}
			begins := bytes.HasPrefix(k.buf, []byte(pasteBegins))
			k.take(n)
			if begins {
				k.pasting = true
				continue
			}
			return e, true
		case isText(k.buf, 0):
			return k.text()
		case c == tab && k.tabsMayPrecedeText(): // wait for more input or a timeout
			return Event{}, false
		}
		k.take(1)
		return Event{Key: Control, Code: c}, true
	}
}

// tabsMayPrecedeText reports whether the buffer has only tabs that arrived in a burst. Only further input or a timeout can tell
// whether they ask for completion, or are the middle of something pasted.
func (k *Keys) tabsMayPrecedeText() bool {
	return k.burst && !k.flushed && len(bytes.Trim(k.buf, "\t")) == 0
}

// take removes bytes from the front.
func (k *Keys) take(n int) {
	k.buf = k.buf[n:]
	if len(k.buf) == 0 {
		k.buf = nil // release the memory of a large paste
	}
}

// isText reports whether p[i] is part of text. A tab counts as text if text follows it in the same read, because nobody types that
// fast.
func isText(p []byte, i int) bool {
	for i < len(p) && p[i] == tab {
		i++
		if i == len(p) {
			return false
		}
	}
	return p[i] >= ' ' && p[i] != erase
}

// text consumes the text at the start of the buffer. It includes invalid UTF-8, so that the shell can reject the line with an
// error.
func (k *Keys) text() (Event, bool) {
	n := 0
	for n < len(k.buf) {
		c := k.buf[n]
		// A run of tabs belongs to the text only if more text follows it.
		if c == tab {
			end := n
			for end < len(k.buf) && k.buf[end] == tab {
				end++
			}
			if end == len(k.buf) || !isText(k.buf, end) {
				break
			}
			n = end
			continue
		}

		if c < ' ' || c == erase {
			break
		}
		incomplete := c >= utf8.RuneSelf && !k.flushed && !utf8.FullRune(k.buf[n:])
		if incomplete {
			break
		}
		_, size := utf8.DecodeRune(k.buf[n:])
		n += size
	}

	if n == 0 {
		return Event{}, false // the first half of a character
	}
	e := Event{Key: Text, Text: bytes.Clone(k.buf[:n])}
	k.take(n)
	return e, true
}

// pasted consumes input up to the end of a bracketed paste. It returns the text once the paste is complete. A Ctrl-C inside the
// paste is returned at once, and the paste is discarded: that is the user's way out if the closing code never comes.
func (k *Keys) pasted() (Event, bool) {
	end := bytes.Index(k.buf, []byte(pasteEnds))
	part := k.buf
	if end >= 0 {
		part = k.buf[:end]
	} else {
		// Leave in the buffer what may be the beginning of the closing code.
		part = part[:len(part)-partialPasteEnd(part)]
	}

	stop := bytes.IndexByte(part, interrupt)
	if stop >= 0 && !k.dropping {
		k.take(stop + 1)
		k.paste = nil
		k.dropping = true
		return Event{Key: Control, Code: interrupt}, true
	}
	if !k.dropping {
		k.paste = append(k.paste, part[:min(len(part), MaxPaste+1-len(k.paste))]...)
	}

	// Without the closing code, wait for more. With it, the paste is complete.
	if end < 0 {
		k.take(len(part))
		return Event{}, false
	}

	k.take(end + len(pasteEnds))
	text := k.paste
	dropped := k.dropping
	k.paste = nil
	k.pasting = false
	k.dropping = false
	if dropped {
		return Event{}, false
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	return Event{Key: Text, Text: text, Pasted: true}, true
}

// partialPasteEnd returns the length of the longest suffix of p that is a proper prefix of pasteEnds.
func partialPasteEnd(p []byte) int {
	for n := min(len(p), len(pasteEnds)-1); n > 0; n-- {
		if bytes.HasPrefix([]byte(pasteEnds), p[len(p)-n:]) {
			return n
		}
	}
	return 0
}

// parseEscape decodes the key at the start of p, which begins with ESC, and returns its length, or 0 if it is incomplete.
func parseEscape(p []byte) (Event, int) {
	if len(p) < 2 {
		return Event{}, 0
	}
	switch p[1] {
	case '[', 'O':
		params, final, n := parseControlSequence(p)
		if n == 0 {
			return Event{}, 0
		}
		return Event{Key: keyForSequence(p[1], params, final)}, n
	case escape: // Alt and a key that sends a sequence, in rxvt and others
		if e, n := parseEscape(p[1:]); n > 0 {
			return Event{Key: byWord(e.Key)}, n + 1
		}
		return Event{}, 0
	case 'b':
		return Event{Key: WordLeft}, 2
	case 'f':
		return Event{Key: WordRight}, 2
	case 'd':
		return Event{Key: DeleteWord}, 2
	case erase, '\b':
		return Event{Key: EraseWord}, 2
	}

	// Alt with any other character is an Unknown key.
	if p[1] < utf8.RuneSelf {
		return Event{}, 2
	}
	if !utf8.FullRune(p[1:]) {
		return Event{}, 0
	}
	_, n := utf8.DecodeRune(p[1:])
	return Event{}, 1 + n
}

// parseControlSequence splits a sequence of ESC [ or ESC O, parameters, and a final character. n is its length, or 0 if it is
// incomplete.
func parseControlSequence(p []byte) (params string, final byte, n int) {
	i := 2
	if i < len(p) && p[1] == '[' && p[i] == '[' { // the function keys of the Linux console
		i++
	}
	for ; i < len(p); i++ {
		switch c := p[i]; {
		case c >= '0' && c <= '?' && i < maxSequence: // part of the parameters
		case c < ' ' || c > '~': // not valid in a sequence, so the sequence was cut short
			return "", 0, i
		default:
			return string(p[2:i]), c, i + 1
		}
	}
	return "", 0, 0
}

// keyForSequence returns the key for a control sequence. kind is the byte after ESC. The digits after a ';' encode the modifiers
// Shift, Alt and Ctrl.
func keyForSequence(kind byte, params string, final byte) Key {
	const shift, ctrl = "2", "5"        // values of the modifier
	if strings.HasPrefix(params, "[") { // a function key of the Linux console
		return Unknown
	}

	number, modifier, _ := strings.Cut(params, ";")
	// In ESC [ 3 ~ the number selects the key. Where the final letter selects it, a number other than 1 is the modifier.
	numberIsKey := strings.IndexByte("~^$@", final) >= 0 // rxvt uses the last three for modifiers
	if !numberIsKey && modifier == "" && number != "1" {
		modifier = number // ESC [ 5 D and ESC O 5 D
	}

	var key Key
	switch final {
	case 'A':
		key = Up
	case 'B':
		key = Down
	case 'C':
		key = Right
	case 'D':
		key = Left
	case 'H':
		key = Home
	case 'F':
		key = End
	case 'a', 'b', 'c', 'd': // rxvt: Shift after ESC [, Ctrl after ESC O
		key = []Key{Up, Down, Right, Left}[final-'a']
		if kind == 'O' {
			modifier = ctrl
		}
	case '~', '$':
		key = keyForNumber(number)
	case '^', '@':
		key = keyForNumber(number)
		modifier = ctrl
	}

	if modifier != "" && modifier != shift {
		return byWord(key)
	}
	return key
}

// keyForNumber returns the key for a sequence such as ESC [ 3 ~.
func keyForNumber(number string) Key {
	switch number {
	case "1", "7":
		return Home
	case "4", "8":
		return End
	case "3":
		return Delete
	case "5":
		return PageUp
	case "6":
		return PageDown
	}
	return Unknown
}

// byWord returns the meaning of a key with Ctrl or Alt.
func byWord(key Key) Key {
	switch key {
	case Left:
		return WordLeft
	case Right:
		return WordRight
	case Delete:
		return DeleteWord
	}
	return key
}
