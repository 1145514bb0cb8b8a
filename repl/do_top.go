package repl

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
	"dmalloc/repl/internal/format"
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
	if c.flag("--once") || !s.interactive() || s.output != "table" {
		p, err := s.adminHeap().Picture(c.ctx)
		if err != nil {
			return result{}, err
		}
		return pictured(p, s.con.width(), s.con.colours()), nil
	}
	defer s.lendTerminal()()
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
	return top.Run(ctx, top.Options{In: in, Out: out, Watch: s.adminHeap().WatchPicture, Do: s.beside, Colour: s.con.colours(), UTF8: writesUTF8()})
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
		rows: [][]string{{"cluster", p.Cluster, string(p.State), "", "", "", format.Plain(p.Ops), format.Plain(p.P99US), p.Verdict}}}
	for _, n := range p.Nodes {
		r.rows = append(r.rows, []string{"node", n.ID.String(), n.State, "", "", format.Plain(n.Memory), format.Plain(n.Ops), format.Plain(n.P99US), n.KillCosts})
	}
	for _, c := range p.Companies {
		r.rows = append(r.rows, []string{"company", c.ID.String(), string(c.State), format.Leader(c.Leader), format.Plain(c.Term), format.Plain(c.Used), format.Plain(c.Ops), "", c.Why})
	}
	d := json.NewDecoder(bytes.NewReader(format.JSON(p)))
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
	return runAlone(ctx, o, func(ctx context.Context, s *Shell) error {
		if once || s.output != "table" || !isTerminal(s.opt.In) || !isTerminal(s.opt.Out) {
			return s.printPicture(ctx)
		}
		return s.fullScreen(ctx)
	})
}

func (s *Shell) printPicture(ctx context.Context) error {
	p, err := s.adminHeap().Picture(ctx)
	if err != nil {
		return err
	}
	if s.output == "json" {
		_, err = s.con.Write(append(format.JSON(p), '\n'))
		return err
	}
	return s.print("top", pictured(p, s.con.width(), s.con.colours()), 0)
}
