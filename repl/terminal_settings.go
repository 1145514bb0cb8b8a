package repl

import (
	"fmt"
	"time"

	"dmalloc/repl/internal/format"
)

// terminalSettings are what a shell does with the answers of all commands at a terminal.
type terminalSettings struct {
	paging   bool                 // what is longer than a screen goes through a pager
	timing   bool                 // it says how long each command took
	Watching bool                 // it runs the command of a watch
	lend     func() (back func()) // gives the terminal to another program for a while
}

func defaultTerminalSettings() terminalSettings {
	return terminalSettings{paging: true, lend: func() func() { return func() {} }}
}

// printTiming says how long a command took, if that is wanted. JSON has it anyway.
func (s *Shell) printTiming(took time.Duration) {
	switch {
	case !s.timing || s.Output == "json":
	case took >= time.Second:
		s.Console.Say(format.Gray, fmt.Sprintf("took %.2f s", took.Seconds()))
	default:
		s.Console.Say(format.Gray, fmt.Sprintf("took %v ms", milliseconds(took)))
	}
}
