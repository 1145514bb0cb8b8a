package repl

import (
	"bytes"
	"context"
)

// RunNested runs a line as a part of the running command, and returns what the user would have seen after typing it: results and
// messages in their order, laid out for the user's terminal. Unlike RunCaptured, it lets the line change `_`. It asks no questions
// and shows no progress. otherRows is how many rows of the screen the caller needs beside the output, which shortens a trace.
func (s *Shell) RunNested(ctx context.Context, line string, otherRows int) (output string, ok bool) {
	var screen bytes.Buffer
	con := newConsole(&screen, &screen, nil, nil)
	con.outer = s.Console
	con.outIsTerminal = true // both streams share the screen
	con.Width = s.Console.Width
	con.errWidth = s.Console.Width

	inner := s.capturingCopy(con)
	inner.otherRows = otherRows
	inner.stopOnError = true
	inner.line = 0                                              // its errors are not about a line of the user's script
	inner.pauseLeaderWatch = func() func() { return func() {} } // the running command has paused it
	inner.runLine(ctx, line)
	con.Flush()

	inner.claim = s.claim
	s.references = inner.references
	return screen.String(), !inner.failed && ctx.Err() == nil // after a cancellation, a line is skipped without failing
}
