package repl

import (
	"fmt"
	"time"

	"dmalloc/repl/internal/format"
)

// terminalSettings control how the results of all commands are presented. RunCaptured resets them.
type terminalSettings struct {
	paging   bool                 // output that exceeds the screen goes through a pager
	timing   bool                 // print how long each command took
	Watching bool                 // this shell runs the command of a `watch`
	lend     func() (back func()) // gives the terminal to another program for a while
}

func defaultTerminalSettings() terminalSettings {
	return terminalSettings{paging: true, lend: func() func() { return func() {} }}
}

// printTiming prints how long a command took if timing is on. JSON results always include it.
func (s *Shell) printTiming(took time.Duration) {
	switch {
	case !s.timing || s.Output == "json":
	case took >= time.Second:
		s.Console.Say(format.Gray, fmt.Sprintf("took %.2f s", took.Seconds()))
	default:
		s.Console.Say(format.Gray, fmt.Sprintf("took %v ms", milliseconds(took)))
	}
}
