package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/top"
)

func topVerb() repl.Verb {
	return repl.Verb{
		Name:           "top",
		NoAbbreviation: true,
		Forms:          []string{"[--once]"},
		Run:            runTop,
		Effects:        []repl.Effect{repl.NoChange},
		Long:           true,
		Does:           "show a live, full-screen view of the cluster",
		More: "The view shows the cluster's health with advice, the nodes, the companies and their elections, and recent " +
			"events. The bottom line lists the keys: press ? for help and q to quit. Press b to enable the keys that " +
			"kill, pause or isolate a node; these faults end after 30 s. You can rewind through the last ten minutes. " +
			"With --once, in a script, or with JSON or CSV output, the command prints a single frame and returns.",
		Examples: []string{"top --once"},
	}
}

// runTop shows the full-screen view until the user quits. Without a terminal it prints one frame.
func runTop(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Flag("--once") || !s.Interactive() || s.Output != "table" {
		p, err := s.Options.Heap.Picture(c.Ctx)
		if err != nil {
			return repl.Result{}, err
		}
		return topResult(p, s.Console.Width(), s.Console.Colors()), nil
	}
	defer s.LendTerminal()()
	return repl.Result{Printed: true}, fullScreen(c.Ctx, s)
}

// fullScreen gives the terminal to the view.
func fullScreen(ctx context.Context, s *repl.Shell) error {
	if repl.IsDumbTerminal() {
		return message.Errorf(message.Unsupported,
			"`top` needs a terminal that supports escape sequences, but TERM is dumb; run `top --once` to print a single frame")
	}
	in, inIsFile := s.Options.In.(*os.File)
	out, outIsFile := s.Options.Out.(*os.File)
	if !inIsFile || !outIsFile {
		return message.Errorf(message.Unsupported, "`top` needs a terminal; run `top --once` to print a single frame")
	}
	return top.Run(ctx, top.Options{
		In:     in,
		Out:    out,
		Watch:  s.Options.Heap.WatchPicture,
		Do:     s.RunCaptured,
		Colour: s.Console.Colors(),
		UTF8:   writesUTF8(),
	})
}

// writesUTF8 reports whether the locale uses UTF-8.
func writesUTF8() bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if v := strings.ToLower(os.Getenv(name)); v != "" {
			return strings.Contains(v, "utf-8") || strings.Contains(v, "utf8")
		}
	}
	return false
}

// renderFrame renders the whole state as one frame of unlimited height.
func renderFrame(p client.Picture, width int, colour bool) string {
	return top.Frame(p, top.View{
		Width:  width,
		Colour: colour,
		UTF8:   writesUTF8(),
		NowMS:  p.AtMS,
		Zone:   time.Local,
	})
}

// topResult is the result of `top --once`. Its JSON has the fields of the state.
func topResult(p client.Picture, width int, colour bool) repl.Result {
	r := repl.Result{
		Text:    renderFrame(p, width, colour),
		Styled:  colour,
		Columns: []string{"what", "id", "state", "leader", "term", "used", "ops", "p99_us", "why"},
		Rows: [][]string{{
			"cluster",
			p.Cluster,
			string(p.State),
			"",
			"",
			"",
			format.Plain(p.Ops),
			format.Plain(p.P99US),
			p.Verdict,
		}},
	}
	for _, n := range p.Nodes {
		r.Rows = append(r.Rows, []string{
			"node",
			n.ID.String(),
			n.State,
			"",
			"",
			format.Plain(n.Memory),
			format.Plain(n.Ops),
			format.Plain(n.P99US),
			n.KillCosts,
		})
	}
	for _, c := range p.Companies {
		row := []string{
			"company",
			c.ID.String(),
			string(c.State),
			format.Leader(c.Leader),
			format.Plain(c.Term),
			format.Plain(c.Used),
			format.Plain(c.Ops),
			"",
			c.Why,
		}
		if c.Unknown {
			const term, used, ops = 4, 5, 6 // columns
			row[term] = ""
			row[used] = ""
			row[ops] = ""
		}
		r.Rows = append(r.Rows, row)
	}

	// Make a field of each member of the state's JSON object, in the same order.
	d := json.NewDecoder(bytes.NewReader(format.JSON(p)))
	_, _ = d.Token() // skip the opening brace
	for d.More() {
		name, _ := d.Token()
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			break // cannot happen, because the JSON was just encoded
		}
		r.Fields = append(r.Fields, repl.Field{fmt.Sprint(name), value})
	}
	return r
}

// Top is `dmalloc top`. It shows the full-screen view, or one frame if once is set or the output is not a terminal. With JSON output
// it prints the state itself. It returns the exit status.
func Top(ctx context.Context, o repl.Options, once bool) int {
	return repl.RunAlone(ctx, o, func(ctx context.Context, s *repl.Shell) error {
		wantsScreen := !once && s.Output == "table"
		if wantsScreen && repl.IsTerminal(s.Options.In) && repl.IsTerminal(s.Options.Out) {
			return fullScreen(ctx, s)
		}
		return printPicture(ctx, s)
	})
}

// printPicture prints the cluster's state once, in the shell's output format.
func printPicture(ctx context.Context, s *repl.Shell) error {
	p, err := s.Options.Heap.Picture(ctx)
	if err != nil {
		return err
	}
	if s.Output == "json" {
		_, err = s.Console.Write(append(format.JSON(p), '\n'))
		return err
	}
	return s.Print("top", topResult(p, s.Console.Width(), s.Console.Colors()), 0)
}
