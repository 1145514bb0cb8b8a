package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/chzyer/readline"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl/internal/history"
)

// terminal is the LineReader on top of chzyer/readline, which provides the line buffer, the Emacs keys, the kill buffer, and the
// history with its search. readline is used only to edit the line. The shell's own types come before and after it:
//
//	in (bytes) ──▶ keys (events) ──▶ readline ──▶ pressed (corrects the result of each key) ──▶ view (draws the line)
//
// That works around these limitations:
//
//   - readline cannot handle every event, such as a paste or PageUp. The keyboard queues such an event, and sends readline the
//     placeholder key carrier instead. When pressed sees that key, it takes the event from the queue and handles it.
//   - readline miscounts wide characters and takes quadratic time to draw, so the view does the drawing.
//   - Close hangs while readline is blocked in a read, so the input is stopped first.
//   - readline creates world-readable history files and saves the answers to questions. The shell therefore keeps the
//     history itself, and only passes the lines on.
//
// A paste of several lines waits in pasted, from which ReadLine returns one line at a time. Some input must not run after Ctrl-C
// or a question (REPL10). Those lines go to dropped, from which the shell fetches them with takeDiscarded.
type terminal struct {
	rl         *readline.Instance
	in         *input         // reads the terminal's bytes; its reads can be canceled
	keys       *keyboard      // decodes the key sequences of all terminals, and recognizes pastes
	view       *view          // draws the line, with any output above it
	modes      *modes         // switches the terminal between its original mode, editing a line, and running a command
	err        io.Writer      // the shell's standard error
	shellEnded func() bool    // reports whether the shell's context has ended
	signals    chan os.Signal // read by the goroutine of watchSignals
	wait       sync.WaitGroup // waits for that goroutine
	quit       chan struct{}  // closed to end it

	mu      sync.Mutex // guards what follows
	past    []string   // the history, oldest first, for PageUp and PageDown
	pasted  []string   // pasted lines that have not run yet
	dropped []string   // lines that were discarded, until takeDiscarded

	// The state of a search with PageUp and PageDown. Only readline's goroutine uses it.
	typed    []rune // the line before PageUp
	seek     string // the text before the cursor at that time
	recalled int    // the index in past of the line that is shown, or -1
}

// newTerminal edits lines on the terminal of o.In and o.Out, which are files.
func newTerminal(
	ctx context.Context, o Options, file *os.File, in *input, names *nameCache, past []string,
) (_ *terminal, err error) {
	t := &terminal{
		in:         in,
		keys:       &keyboard{in: in},
		view:       newView(o.Out),
		err:        o.Err,
		recalled:   -1,
		shellEnded: func() bool { return ctx.Err() != nil },
		signals:    make(chan os.Signal, 4),
		quit:       make(chan struct{}),
	}
	if t.modes, err = newModes(file, o.Out); err != nil {
		return nil, fmt.Errorf("set up the terminal: %w", err)
	}

	cfg := &readline.Config{
		HistoryLimit:           history.MaxLines,
		DisableAutoSaveHistory: true,
		HistorySearchFold:      true,
		AutoComplete:           &tabHandler{completer: completer{cache: names}, view: t.view},
		Stdin:                  t.keys,
		Stdout:                 readlineOutput{t.view},
		Stderr:                 readlineOutput{t.view},
		FuncIsTerminal:         func() bool { return false }, // so it draws nothing
		FuncGetWidth:           func() int { return max(terminalWidth(o.Out), 20) },
		FuncMakeRaw:            t.modes.edit,
		FuncExitRaw:            t.modes.run,
		FuncOnWidthChanged:     func(func()) { t.watchSignals() }, // replaces readline's own handler for SIGWINCH
	}
	cfg.SetListener(t.pressed)
	if t.rl, err = readline.NewEx(cfg); err != nil {
		return nil, fmt.Errorf("set up the terminal: %w", err)
	}

	for _, line := range past {
		t.Remember(line)
	}
	return t, nil
}

// watchSignals starts the goroutine that handles the terminal's signals. Close ends it.
func (t *terminal) watchSignals() {
	signal.Notify(t.signals, syscall.SIGWINCH, syscall.SIGQUIT, syscall.SIGTSTP, syscall.SIGCONT)
	t.wait.Go(func() {
		for {
			select {
			case <-t.quit:
				return
			case s := <-t.signals:
				t.handleSignal(s)
			}
		}
	})
}

// handleSignal redraws the line after a resize or a continue, and restores the terminal before the process stops or dies.
func (t *terminal) handleSignal(s os.Signal) {
	switch s {
	case syscall.SIGWINCH:
		t.view.resize()
	case syscall.SIGQUIT: // raise it again, so that the process dies with a stack dump
		_ = t.modes.restore()
		signal.Reset(syscall.SIGQUIT)
		_ = syscall.Kill(os.Getpid(), syscall.SIGQUIT)
	case syscall.SIGTSTP: // catching the signal has kept the process from stopping, so it stops itself
		_ = t.modes.restore()
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case syscall.SIGCONT:
		if t.modes.reapply() {
			t.view.draw()
		}
	}
}

// ReadLine returns the next line of a multi-line paste, or else reads a new line.
func (t *terminal) ReadLine() (string, error) {
	if line, ok := t.nextPasted(); ok {
		t.view.echo(line)
		return line, nil
	}
	line, err := t.edit()
	if err != nil || !severalLines(line) {
		t.leave(line, err)
		return line, err
	}

	// The user has pasted several lines. Erase them, and queue them so that each is shown at its own prompt when it runs.
	t.view.erase()
	t.mu.Lock()
	for part := range strings.SplitSeq(line, "\n") {
		if strings.TrimSpace(part) != "" {
			t.pasted = append(t.pasted, part)
		}
	}
	t.mu.Unlock()

	if line, ok := t.nextPasted(); ok {
		t.view.echo(line)
		return line, nil
	}
	return "", nil
}

// severalLines reports whether a paste runs line by line. A paste that was truncated must not run at all.
func severalLines(line string) bool { return len(line) <= tty.MaxPaste && strings.Contains(line, "\n") }

// edit lets the user edit a line, which may contain newlines.
func (t *terminal) edit() (string, error) {
	t.view.begin()
	text, err := t.rl.Operation.Runes()
	line := tty.String(text)
	if errors.Is(err, readline.ErrInterrupt) {
		err = errInterrupted
	}
	return line, err
}

// Ask reads a line with question as the prompt. Nothing that was entered earlier may answer the question (REPL10). Type-ahead is
// therefore discarded. The queued lines of a paste stay queued, and run afterwards unless the user declines.
func (t *terminal) Ask(question string) (string, error) {
	typeAhead := tty.Lines(t.drain())
	t.mu.Lock()
	t.dropped = append(t.dropped, typeAhead...)
	t.mu.Unlock()

	was := t.view.prompt(question)
	defer t.view.prompt(was)
	line, err := t.edit()
	t.leave(line, err)
	return line, err
}

// leave finishes the line on the screen. It appends "^C" after Ctrl-C, and "exit" if the user has ended the input.
func (t *terminal) leave(line string, why error) {
	end := ""
	switch {
	case errors.Is(why, errInterrupted):
		end = "^C"
	case errors.Is(why, io.EOF) && !t.shellEnded():
		end = "exit"
	}
	t.view.leave(line, end)
}

// SetPrompt changes the prompt, also while a line is being edited.
func (t *terminal) SetPrompt(prompt string) { t.view.prompt(prompt) }

// hints shows the expected arguments while shown returns true. Without color, a hint would look like typed text.
func (t *terminal) hints(shown func() bool) { t.view.hints(shown) }

func (t *terminal) Remember(line string) {
	if line == "" || len(line) > history.MaxLength {
		return
	}
	_ = t.rl.SaveHistory(line) // without a file it cannot fail
	t.mu.Lock()
	defer t.mu.Unlock()
	t.past = append(t.past, line)
	if len(t.past) > 2*history.MaxLines { // trim in large steps, so that the copy is rare
		t.past = append([]string(nil), t.past[history.MaxLines:]...)
	}
}

func (t *terminal) Stdout() io.Writer { return t.view }

func (t *terminal) Stderr() io.Writer {
	if IsTerminal(t.err) {
		return t.view
	}
	return t.err
}

func (t *terminal) nextPasted() (string, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pasted) == 0 {
		return "", false
	}
	line := t.pasted[0]
	t.pasted = t.pasted[1:]
	return line, true
}

// takeDiscarded returns and forgets the dropped lines. It returns none while pasted lines are still waiting to run.
func (t *terminal) takeDiscarded() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pasted) > 0 {
		// The pasted lines were entered before the dropped ones, so they must run first. The caller unsets the references that the
		// dropped lines would have set, and an earlier line must not set them again.
		return nil
	}
	lines := t.dropped
	t.dropped = nil
	return lines
}

// interrupted handles Ctrl-C during a command. The kernel has discarded the input that the shell has not read.
func (t *terminal) interrupted() { t.drop(t.keys.drop()) }

// discard drops the waiting pasted lines and all type-ahead. Unlike interrupted, it also drains the terminal, which may still
// have the rest of a paste that the terminal did not mark as one (that was not bracketed).
func (t *terminal) discard() { t.drop(t.drain()) }

// drain removes and returns all type-ahead, whether or not the shell has read it.
func (t *terminal) drain() []byte { return append(t.keys.drop(), t.in.Drain()...) }

// drop discards the remaining pasted lines, and records them together with the lines of typeAhead.
func (t *terminal) drop(typeAhead []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropped = slices.Concat(t.dropped, t.pasted, tty.Lines(typeAhead))
	t.pasted = nil
}

// lend restores the terminal's original mode for another program. The caller calls back when that program has ended.
func (t *terminal) lend() (back func()) {
	t.modes.setCurrent(nil) // signals must not change the mode while the terminal is lent
	_ = t.modes.restore()   // a closed terminal also ends the input
	return func() { _ = t.modes.run() }
}

// pressed is called after readline has handled a key, and implements what readline lacks. line and pos are readline's result. If
// changed is true, readline adopts newLine and newPos instead. A character on the screen may consist of several runes, such as a
// letter and its accents. tty.Before and tty.After find the boundaries between characters.
func (t *terminal) pressed(line []rune, pos int, key rune) (newLine []rune, newPos int, changed bool) {
	old := t.view.last() // the line and the cursor before the key
	isBackspace := key == readline.CharBackspace || key == readline.CharCtrlH
	switch {
	case key == 0: // editing starts; this call is not on readline's goroutine
		t.view.draw()
		return nil, 0, false
	case key == readline.CharEnter || key == readline.CharCtrlJ:
		t.recalled = -1
		return nil, 0, false // leave draws the line
	case key == carrier: // it stands for an event that readline cannot handle
		newLine, newPos = t.handleEvent(t.keys.take(), line, pos)
		changed = true
	case isBackspace && len(line) == len(old.Text)-1:
		// readline has deleted one rune. Delete the whole character, including its accents.
		newPos = tty.Before(old.Text, old.Pos)
		newPos = max(0, min(newPos, pos))
		newLine = append(line[:newPos:newPos], line[pos:]...)
		changed = newPos != pos
	default:
		newLine, newPos = line, pos
	}
	if key != carrier { // an ordinary key ends a search with PageUp and PageDown
		t.recalled = -1
	}

	// readline moves by runes. If the cursor is now inside a character, move it on in the same direction.
	for tty.Inside(newLine, newPos) {
		changed = true
		movedRight := newPos > old.Pos
		newPos--
		if movedRight {
			newPos = tty.After(newLine, newPos)
		}
	}

	searching := t.rl.Operation.IsSearchMode() && key != carrier
	t.view.edited(newLine, newPos, searching, !t.keys.waiting()) // draws only if no further key is waiting
	return newLine, newPos, changed
}

// handleEvent handles an event for which readline has no key. It returns the new line and cursor position.
func (t *terminal) handleEvent(e tty.Event, line []rune, pos int) ([]rune, int) {
	if e.Key != tty.PageUp && e.Key != tty.PageDown {
		t.recalled = -1
	}

	switch e.Key {
	case tty.Text:
		text := tty.Runes(e.Text)
		space := max(0, tty.MaxPaste+1-len(line)) // one more than the limit, so that a truncated line is refused as too long
		text = text[:min(len(text), space)]
		out := make([]rune, 0, len(line)+len(text))
		out = append(out, line[:pos]...)
		out = append(out, text...)
		out = append(out, line[pos:]...)
		return out, pos + len(text)
	case tty.Delete:
		if pos < len(line) {
			return append(line[:pos:pos], line[tty.After(line, pos):]...), pos
		}
	case tty.PageUp:
		return t.recall(line, pos, -1)
	case tty.PageDown:
		return t.recall(line, pos, 1)
	case tty.Control:
		switch e.Code {
		case carrier: // Ctrl-L itself
			t.view.clear()
		case readline.CharTranspose:
			return transpose(line, pos)
		}
	}
	return line, pos
}

// transpose swaps the characters around the cursor, or the last two.
func transpose(line []rune, pos int) ([]rune, int) {
	second := pos
	if pos == len(line) {
		second = tty.Before(line, pos)
	}
	if second == 0 {
		return line, pos
	}
	first, end := tty.Before(line, second), tty.After(line, second)
	return slices.Concat(line[:first], line[second:end], line[first:second], line[end:]), end
}

// recall searches the history for a line that begins with the text before the cursor. step is -1 for older lines, and 1 for
// newer.
func (t *terminal) recall(line []rune, pos, step int) ([]rune, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recalled < 0 { // a new search
		t.typed = append([]rune(nil), line...)
		t.seek = tty.String(line[:pos])
		t.recalled = len(t.past)
	}

	shown := tty.String(line)
	for i := t.recalled + step; i >= 0 && i < len(t.past); i += step {
		if strings.HasPrefix(t.past[i], t.seek) && t.past[i] != shown {
			t.recalled = i
			found := []rune(t.past[i])
			return found, len(found)
		}
	}

	if step > 0 && t.recalled < len(t.past) { // back to what was typed
		t.recalled = len(t.past)
		return append([]rune(nil), t.typed...), len(t.typed)
	}
	return line, pos
}

// Close restores the terminal. The goroutine that reads lines must call it.
func (t *terminal) Close() error {
	t.in.Stop()
	err := t.rl.Close()
	signal.Stop(t.signals)
	close(t.quit)
	t.wait.Wait()
	return errors.Join(err, t.modes.restore(), t.in.Close())
}
