package repl

import (
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file prints the result or the error of a command.

// report prints a result. It returns an error, which it has also reported, if printing fails or the result includes a failure.
func (s *Shell) report(cmd string, r Result, took time.Duration) error {
	if err := s.Print(cmd, s.markPending(r), took); err != nil { // in a transaction, markPending adds "(when committed)"
		s.fail(cmd, err, took)
		return err
	}
	if r.Failure == nil {
		return nil
	}

	s.noteFailure(cmd)
	if s.Output != "json" {
		s.Console.Flush()
		s.Console.Say(format.Red, "error: "+s.withLine(r.Failure))
	}
	return r.Failure
}

// fail reports a command that failed. In JSON, fields follow the error.
func (s *Shell) fail(cmd string, err error, took time.Duration, fields ...Field) {
	s.noteFailure(cmd)
	s.recordFailure(cmd, err)
	e, ok := err.(*message.Error)
	if !ok {
		e = &message.Error{Code: message.CodeOf(err), Text: err.Error()}
	}

	if s.Output == "json" {
		if err := WriteJSON(s.Console, cmd, Result{Failure: e, Fields: fields, line: s.line}, took); err != nil {
			return
		}
		s.Console.Flush()
		return
	}

	s.Console.Flush()
	switch e.Code {
	case message.AlreadyFree, message.AlreadyAlive, message.AlreadyDead:
		s.Console.Say(format.Yellow, "warning: "+s.withLine(e))
	case message.Canceled:
		s.Console.Say(format.Yellow, e.Error())
	default:
		s.Console.Say(format.Red, "error: "+s.withLine(e))
	}
}

// withLine returns the text of an error. In a script, its first line ends with the number of the line that failed.
func (s *Shell) withLine(err error) string {
	text := err.Error()
	if s.line == 0 {
		return text
	}
	first, _, _ := strings.Cut(text, "\n")
	return fmt.Sprintf("%s (line %d)%s", first, s.line, text[len(first):])
}

// Print writes a result in the current output format.
func (s *Shell) Print(cmd string, r Result, took time.Duration) error {
	switch s.Output {
	case "json":
		r.line = s.line
		return WriteJSON(s.Console, cmd, r, took)
	case "csv":
		if !r.Printed {
			if err := writeCSV(s.Console, r); err != nil {
				return err
			}
		}
	default:
		legend := r.termLegend() // before printTable, which formats the cells in place
		if err := s.printTable(r); err != nil {
			return err
		}
		if legend != "" {
			s.Console.Say("", legend)
		}
	}
	if r.Note != "" {
		s.Console.Say("", r.Note)
	}
	return nil
}

func (s *Shell) printTable(r Result) error {
	switch {
	case r.Printed:
		return nil
	case r.Text != "":
		_, err := io.WriteString(s.Console, r.shownText())
		return err
	case len(r.Rows) > 0:
		return s.writeResult(r)
	case r.Empty != "":
		s.Console.Say("", r.Empty)
	}
	return nil
}

// Paint colors a header, for which column is empty, or a cell that shows a state.
func (s *Shell) Paint(column, cell string) string {
	if !s.Console.Colors() {
		return cell
	}
	colour := cellColor(column, cell)
	if colour == "" {
		return cell
	}
	return colour + cell + format.Reset
}

// cellColor returns the color for Paint, or "" if the cell has none.
func cellColor(column, cell string) string {
	switch column {
	case "":
		return format.Bold
	case "state":
		switch cell {
		case "alive", "allocated":
			return format.Green
		case "dead":
			return format.Red
		}
		return format.Yellow
	case "detector":
		switch cell {
		case "dead":
			return format.Red
		case "suspect":
			return format.Yellow
		}
	case "leader":
		if cell == "none" {
			return format.Red
		}
	}
	return ""
}
