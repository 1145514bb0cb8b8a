package repl

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/top"
)

func topVerb() verb {
	return verb{name: "top", whole: true, forms: []string{"[--once]"}, run: (*Shell).top, effects: []effect{noChange}, long: true,
		does:     "show a live, full-screen view of the cluster",
		more:     "The view shows the cluster's health with advice, the nodes, the companies and their elections, and recent events. The bottom line lists the keys: press ? for help and q to quit. Press b to enable the keys that kill, pause or isolate a node; these faults end after 30 s. You can rewind through the last ten minutes. With --once, in a script, or with JSON or CSV output, the command prints a single frame and returns.",
		examples: []string{"top --once"}}
}

// top fills the screen of a terminal until its user leaves. Elsewhere it prints one picture.
func (s *Shell) top(c *call) (result, error) {
	if c.flag("--once") || s.interrupts == nil || s.output != "table" {
		p, err := s.heap.Picture(c.ctx)
		if err != nil {
			return result{}, err
		}
		return pictured(p, s.con.width(), s.con.colours()), nil
	}
	defer s.con.endPage()
	s.con.alone() // what others say waits
	defer s.lend()()
	return result{printed: true}, s.fullScreen(c.ctx)
}

// fullScreen gives the terminal to the view.
func (s *Shell) fullScreen(ctx context.Context) error {
	if isDumb() {
		return message.Errorf(message.Unsupported, "`top` needs a terminal that supports escape sequences, but TERM is dumb; run `top --once` to print a single frame")
	}
	in, ok := s.opt.In.(*os.File)
	out, also := s.opt.Out.(*os.File)
	if !ok || !also {
		return message.Errorf(message.Unsupported, "`top` needs a terminal; run `top --once` to print a single frame")
	}
	return top.Run(ctx, top.Options{In: in, Out: out, Watch: s.heap.WatchPicture, Do: s.beside, Colour: s.con.colours(), UTF8: writesUTF8()})
}

// beside runs a line as if it had been typed at a shell that asks nothing, and returns what that shell said. It may run
// several times at once.
func (s *Shell) beside(ctx context.Context, line string) (said string, ok bool) {
	var out, errs bytes.Buffer
	inner := *s
	inner.con, inner.past, inner.interrupts, inner.ask = newConsole(&out, &errs, nil, nil), &past{}, nil, nil
	inner.output, inner.failed, inner.tracing, inner.habits = "table", false, false, usualHabits()
	inner.runLine(ctx, line)
	inner.con.flush()
	return out.String() + errs.String(), !inner.failed
}

// writesUTF8 says whether the locale's characters are UTF-8.
func writesUTF8() bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if v := strings.ToLower(os.Getenv(name)); v != "" {
			return strings.Contains(v, "utf-8") || strings.Contains(v, "utf8")
		}
	}
	return false
}

// onePicture draws a state for people who cannot scroll, or do not look at a screen.
func onePicture(p client.Picture, width int, colour bool) string {
	return top.Frame(p, top.View{Width: width, Colour: colour, UTF8: writesUTF8(), NowMS: p.AtMS, Zone: time.Local})
}

// pictured is the answer of `top --once`. In JSON it has the fields of the state.
func pictured(p client.Picture, width int, colour bool) result {
	r := result{text: onePicture(p, width, colour), styled: colour, columns: []string{"what", "id", "state", "leader", "term", "used", "ops", "p99_us", "why"},
		rows: [][]string{{"cluster", p.Cluster, string(p.State), "", "", "", plain(p.Ops), plain(p.P99US), p.Verdict}}}
	for _, n := range p.Nodes {
		r.rows = append(r.rows, []string{"node", n.ID.String(), n.State, "", "", plain(n.Memory), plain(n.Ops), plain(n.P99US), n.KillCosts})
	}
	for _, c := range p.Companies {
		r.rows = append(r.rows, []string{"company", c.ID.String(), string(c.State), leader(c.Leader), plain(c.Term), plain(c.Used), plain(c.Ops), "", c.Why})
	}
	d := json.NewDecoder(bytes.NewReader(encode(p)))
	_, _ = d.Token() // the brace
	for d.More() {
		name, _ := d.Token()
		var value json.RawMessage
		if d.Decode(&value) != nil {
			break // what was just encoded can be decoded
		}
		r.fields = append(r.fields, field{fmt.Sprint(name), value})
	}
	return r
}

// Top is `dmalloc top`: the full screen, or one picture if once is set or the output is no terminal. In JSON the picture is
// the state itself. It returns the exit status.
func Top(ctx context.Context, o Options, once bool) int {
	o, err := o.WithDefaults()
	if err != nil {
		fmt.Fprintln(os.Stderr, "dmalloc: "+escape(err.Error(), true))
		return ExitUsage
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP) // the terminal is given back first
	defer stop()
	s := newShell(o, newConsole(o.Out, o.Err, o.Out, o.Err))
	if once || o.Output != "table" || !isTerminal(o.In) || !isTerminal(o.Out) {
		err = s.printPicture(ctx)
	} else {
		err = s.fullScreen(ctx)
	}
	s.con.flush()
	if err != nil && ctx.Err() == nil {
		s.con.say(red, "error: "+err.Error())
		return ExitFailed
	}
	if s.con.broken() != nil {
		return ExitFailed
	}
	return ExitOK
}

func (s *Shell) printPicture(ctx context.Context) error {
	p, err := s.heap.Picture(ctx)
	if err != nil {
		return err
	}
	if s.output == "json" {
		_, err = s.con.Write(append(encode(p), '\n'))
		return err
	}
	return s.print("top", pictured(p, s.con.width(), s.con.colours()), 0)
}
