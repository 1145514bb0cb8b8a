package terminal

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// press feeds all parts, flushes, and returns the events as text.
func press(parts ...string) string {
	var k Keys
	var out []string
	take := func() {
		for {
			e, ok := k.Next()
			if !ok {
				return
			}
			switch e.Key {
			case Text:
				out = append(out, fmt.Sprintf("%q", e.Text))
			case Control:
				out = append(out, "^"+string(rune(e.Code^'@')))
			default:
				out = append(out, names[e.Key])
			}
		}
	}
	for _, p := range parts {
		k.Feed([]byte(p))
		take()
	}
	for k.Timeout() > 0 {
		k.Flush()
		take()
	}
	return strings.Join(out, " ")
}

var names = map[Key]string{Unknown: "?", Up: "up", Down: "down", Left: "left", Right: "right", WordLeft: "word-left", WordRight: "word-right",
	Home: "home", End: "end", PageUp: "page-up", PageDown: "page-down", Delete: "delete", DeleteWord: "delete-word", EraseWord: "erase-word"}

func TestKeys(t *testing.T) {
	for _, x := range []struct{ want, sent string }{
		{"up down right left", "\x1b[A\x1b[B\x1b[C\x1b[D"},
		{"up down right left", "\x1bOA\x1bOB\x1bOC\x1bOD"},                         // application mode
		{"home home home home", "\x1b[H\x1bOH\x1b[1~\x1b[7~"},                      // xterm, application mode, console and tmux, rxvt
		{"end end end end", "\x1b[F\x1bOF\x1b[4~\x1b[8~"},                          //
		{"home end", "\x1b[1;5H\x1b[1;2F"},                                         // held keys change nothing
		{"word-left word-right", "\x1b[1;5D\x1b[1;5C"},                             // Ctrl
		{"word-left word-right", "\x1b[1;3D\x1b[1;3C"},                             // Alt
		{"word-left word-right", "\x1b[5D\x1b[5C"},                                 // old xterm
		{"word-left word-right", "\x1bO5D\x1bO5C"},                                 //
		{"word-left word-right", "\x1bOd\x1bOc"},                                   // rxvt
		{"word-left word-right", "\x1b\x1b[D\x1b\x1b[C"},                           // Alt in rxvt and PuTTY
		{"word-left word-right delete-word erase-word", "\x1bb\x1bf\x1bd\x1b\x7f"}, // Alt and letters
		{"left right", "\x1b[1;2D\x1b[1;2C"},                                       // Shift
		{"delete delete-word delete-word", "\x1b[3~\x1b[3;5~\x1b[3^"},              //
		{"page-up page-down", "\x1b[5~\x1b[6~"},                                    //
		{"? ? ? ?", "\x1b[2~\x1b[15~\x1b[[A\x1b[Z"},                                // Insert, F5, F1 on the console, Shift-Tab
		{`? "x"`, "\x1b[97;5ux"},                                                   //
		{"?", "\x1b"},                                                              // Escape alone
		{`^A ^C ^M "é世"`, "\x01\x03\ré世"},
	} {
		if got := press(x.sent); got != x.want {
			t.Errorf("%q: %s, want %s", x.sent, got, x.want)
		}
		if got := press(strings.Split(x.sent, "")...); x.sent != "\x1b" && got != strings.ReplaceAll(x.want, `"é世"`, `"é" "世"`) {
			t.Errorf("%q byte by byte: %s, want %s", x.sent, got, x.want)
		}
	}
}

// A bracketed paste is text whatever it contains (TERMINAL1), and so is a burst of input (TERMINAL2).
func TestPaste(t *testing.T) {
	for _, x := range []struct {
		want string
		sent []string
	}{
		{`"a\tb"`, []string{pasteBegins + "a\tb" + pasteEnds}},
		{`"a\n\tb\n" ^M`, []string{"\x1b[20", "0~a\r\n", "\tb\r\x1b[2", "01~\r"}},
		{`"\x1b[A\x01\xff"`, []string{pasteBegins + "\x1b[A\x01\xff" + pasteEnds}},
		{`"x" ^C "y"`, []string{"x" + pasteBegins + "rm\x03 all\r", "more\r" + pasteEnds + "y"}}, // Ctrl-C drops all of it
		{`"a\tb\t\tc" ^M`, []string{"a\tb\t\tc\r"}},                                              // no marks
		{`"a" "\tb"`, []string{"a\t", "b"}},                                                      // the tab is held back
		{`"comp" ^I`, []string{"comp\t"}},                                                        // completion
		{`"who 0x5" ^I ^M`, []string{"who 0x5\t\r"}},                                             //
		{`"c" "o" ^I "x"`, []string{"c", "o", "\t", "x"}},                                        // typed
		{`"\xe4\xb8a"`, []string{"\xe4\xb8", "a"}},                                               // half a character
	} {
		if got := press(x.sent...); got != x.want {
			t.Errorf("%q: %s, want %s", x.sent, got, x.want)
		}
	}
	long := strings.Repeat("0123456789\t", 100_000)
	var k Keys
	k.Feed([]byte(long + "x\r"))
	if e, _ := k.Next(); string(e.Text) != long+"x" {
		t.Errorf("%d bytes of %d in one piece", len(e.Text), len(long))
	}
	k.Drop()
	k.Feed([]byte(pasteBegins))
	for range 2 * MaxPaste / len(long) {
		k.Feed([]byte(long))
		k.Next()
	}
	k.Feed([]byte(pasteEnds))
	if e, _ := k.Next(); len(e.Text) != MaxPaste+1 {
		t.Errorf("%d bytes are kept of a paste without bounds", len(e.Text))
	}
}

func FuzzKeys(f *testing.F) {
	f.Add([]byte("m 100\r\x1b[A\x1b[1;5D\x1bOH"), 3)
	f.Add([]byte("\x1b[200~a\tb\r\n\x1b[201~x\x1b[201"), 1)
	f.Add([]byte("\x1b\x1b[[\xe4\xb8\t\t\x03"), 2)
	f.Add([]byte("\x1b[20[201~1~"), 1)
	f.Fuzz(func(t *testing.T, sent []byte, size int) {
		size = max(1, min(size, len(sent)))
		var k Keys
		bytesOut := 0
		for p := sent; len(p) > 0; p = p[min(size, len(p)):] {
			k.Feed(p[:min(size, len(p))])
			for e, ok := k.Next(); ok; e, ok = k.Next() {
				if bytesOut += len(e.Text); e.Key == Text && len(e.Text) == 0 && !e.Pasted {
					t.Fatal("text without text")
				}
			}
		}
		for range 3 { // TERMINAL3
			k.Flush()
			for _, ok := k.Next(); ok; _, ok = k.Next() {
			}
		}
		if k.Timeout() > 0 {
			t.Fatalf("%q is held back for ever", k.buf)
		}
		if bytesOut > len(sent) {
			t.Fatalf("%d bytes of text out of %d", bytesOut, len(sent))
		}
		// TERMINAL1
		text := bytes.ReplaceAll(sent, []byte{interrupt}, nil)
		text, _, _ = bytes.Cut(text, []byte(pasteEnds))
		k.Drop()
		k.Feed([]byte(pasteBegins + string(text) + pasteEnds))
		want := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
		if e, ok := k.Next(); !ok || string(e.Text) != want {
			t.Fatalf("pasted %q, got %q", text, e.Text)
		}
	})
}
