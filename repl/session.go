package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"sync/atomic"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/history"
)

// runTerminal is the interactive shell.
func runTerminal(ctx context.Context, o Options) int {
	ctx, stop := signal.NotifyContext(ctx, platform.StopSignals()...) // so that the terminal is restored first
	defer stop()

	past, historyErr := history.Load(o.History)
	names := newNameCache(ctx, o.Heap)
	reader, err := newLineEditor(ctx, o, names, past.Lines)
	if err != nil {
		fmt.Fprintln(o.Err, "dmalloc: "+format.Escape(err.Error(), true))
		return ExitUsage
	}
	defer reader.Close()

	con := newConsole(reader.Stdout(), reader.Stderr(), o.Out, o.Err)
	s := newShell(o, con)
	defer s.closeFeatures()
	s.aliasesChanged = names.setAliases
	reader.hints(con.Colors)
	s.history = past
	s.Ask = reader.Ask
	s.lend = reader.lend
	s.discardInput = reader.discard
	s.otherWriters = newOtherWriters(o)
	if historyErr != nil {
		con.Say(format.Yellow, "history will not be saved: "+historyErr.Error())
	}

	s.startUp(ctx, true)
	s.interrupts = catchInterrupts(reader.interrupted)
	defer s.interrupts.stop()

	// Keep the prompt up to date in the background.
	var leaderless atomic.Bool
	updatePrompt := func() {
		reader.SetPrompt(prompt(o.Heap.Home(), leaderless.Load(), s.held.Load() != nil, s.inTransaction.Load(), con))
	}
	onPoll := func(nowLeaderless bool, held *message.CompanyID) {
		wasLeaderless := leaderless.Swap(nowLeaderless)
		wasHeld := s.held.Swap(held) != nil
		isHeld := held != nil
		if wasLeaderless != nowLeaderless || wasHeld != isHeld {
			updatePrompt()
		}
	}
	onOwnerDown := func() { s.replacements.arm(o.Heap, con) }
	w := newLeaderWatch(ctx, o.Heap, con, s.otherWriters, onPoll, onOwnerDown)
	defer w.stop()
	s.pauseLeaderWatch = w.pause

	beforePrompt := func() {
		s.skipPasted(reader.takeDiscarded())
		updatePrompt() // `set color` may have changed the prompt
	}
	s.readLoop(ctx, reader, beforePrompt)

	s.abortOpenTransaction(ctx)
	con.Flush()
	return ExitOK
}

// readLoop reads and runs lines until the user exits.
func (s *Shell) readLoop(ctx context.Context, reader LineReader, beforePrompt func()) {
	home := s.Heap.Home()
	for !s.finished(ctx) {
		if now := s.Heap.Home(); now != home {
			s.Console.Say(format.Gray, fmt.Sprintf("note: the shell switched from node %s to node %s", home, now))
			home = now
		}

		beforePrompt()
		line, err := reader.ReadLine()
		switch {
		case ctx.Err() != nil:
			return // the partial line must not run
		case errors.Is(err, errInterrupted):
			if strings.TrimSpace(line) == "" {
				s.Console.Say(format.Gray, "type exit or press Ctrl-D to leave the shell; Ctrl-C cancels a running command")
			}
		case errors.Is(err, io.EOF):
			s.exitAtEOF(ctx)
		case err != nil:
			s.fail("", err, 0)
			return
		default:
			reader.Remember(line)
			s.runLine(ctx, line)
		}
	}
}

// skipPasted reports the lines that Ctrl-C or a question has discarded.
func (s *Shell) skipPasted(lines []string) {
	if len(lines) == 0 {
		return
	}
	s.Console.Say(format.Yellow, "discarded the pending input: "+plural.Count(len(lines), "pasted line")+" not run")
	for _, line := range lines {
		s.invalidateSkipped(line)
	}
}

// prompt returns the text of the prompt. It names the shell's node, with a ! while a company has no leader. It also shows whether
// a company is held, and whether a transaction has begun.
func prompt(home message.NodeID, leaderless, held, begun bool, con *Console) string {
	mark, colour := "", format.Green
	if leaderless {
		mark, colour = "!", format.Red
	}
	where := "n" + home.String() + mark
	if con.Colors() {
		where = colour + where + format.Reset
	}
	if held {
		where += " held"
	}
	if begun {
		where += " begun"
	}
	return "dmalloc " + where + "> "
}
