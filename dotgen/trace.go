package dotgen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/emicklei/dot"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

const (
	maxTraceRows = 120 // later lines of a trace are omitted
	rowPitch     = 22  // points from one line of a trace to the next
	charWidth    = 6.3 // of a text, in points
)

// DrawTrace draws a trace as a sequence diagram. It has a lane for each node, and a row for each line of the trace's text. An arrow
// ends at the row before which its message arrived. Rows are evenly spaced, because an election takes a thousand times as long as
// a message.
func DrawTrace(t *trace.Trace) string {
	g := newGraph("trace")
	lines := t.Lines()
	if len(lines) == 0 {
		note(g, "note", "the trace has no events")
		return write(g, "trace")
	}

	notes := slices.Clone(t.Notes)
	if len(lines) > maxTraceRows {
		notes = append(notes, fmt.Sprintf("%d later lines are not shown", len(lines)-maxTraceRows))
		lines = lines[:maxTraceRows]
	}
	g.Attr("layout", dot.Literal("nop")) // use our own positions
	g.Attr("labelloc", dot.Literal("t"))
	g.Attr("label", quote(append([]string{"trace of `" + t.Command + "`, in milliseconds"}, notes...)...))

	s := sequence{drawing: drawing{g: g, ids: idSet{}}, lines: lines}
	for _, l := range lines {
		s.lanes = append(s.lanes, l.Steps[0].Node)
		for _, m := range l.Messages() {
			s.lanes = append(s.lanes, m.From, m.To)
		}
	}
	// Adding 1 wraps NoNode around to 0, so that the shell's lane comes first.
	s.lanes = uniqueFunc(s.lanes, func(a, b message.NodeID) int { return int(int32(a+1) - int32(b+1)) })
	s.pitch = float64(min(max(500/len(s.lanes), 50), 110)) // the lanes share 500 points, but each gets between 50 and 110

	// Each lane is a box with the node's name, and a vertical line from there to below the last row.
	for _, n := range s.lanes {
		x := s.laneX(n)
		head := s.put("lane_"+trace.Name(n), grey, trace.Name(n), "", x-22, x+22, rowPitch+6, 20)
		foot := s.point(x, rowY(len(lines)))
		s.line(head, foot, "grey60").Attr("dir", dot.Literal("none"))
	}

	several := len(t.Companies()) > 1
	for i := range lines {
		s.row(i, several)
	}
	return write(g, "trace")
}

// sequence is a sequence diagram that is being drawn.
type sequence struct {
	drawing
	lines []*trace.Line
	lanes []message.NodeID
	pitch float64 // points from one lane to the next
}

func rowY(row int) float64 { return float64(-row * rowPitch) }

func (s *sequence) laneX(n message.NodeID) float64 {
	return s.pitch * float64(slices.Index(s.lanes, n))
}

// point adds an invisible end for a line.
func (s *sequence) point(x, y float64) dot.Node {
	n := s.g.Node(s.ids.id("point"))
	n.Attr("shape", dot.Literal("point"))
	n.Attr("style", dot.Literal("invis"))
	n.Attr("width", dot.Literal("0.01"))
	n.Attr("pos", quote(fmt.Sprintf("%.1f,%.1f", x, y)))
	return n
}

func (s *sequence) line(from, to dot.Node, colour string) dot.Edge {
	return s.g.Edge(from, to).Attr("color", quote(colour)).Attr("arrowsize", dot.Literal("0.7"))
}

// row draws one line of the trace: its time, a dot on its node's lane, its messages and its text.
func (s *sequence) row(i int, showCompany bool) {
	l := s.lines[i]
	y := rowY(i)
	id := "event_" + strconv.Itoa(i+1)
	first := l.Steps[0]
	colour := traceColour(l.Steps[len(l.Steps)-1])
	x := s.laneX(first.Node)
	textX := s.pitch*float64(len(s.lanes)-1) + 30
	text := trace.Name(first.Node) + ": " + l.Label()
	if showCompany && first.InCompany {
		text = "[" + first.Company.Name() + "] " + text
	}

	mark := s.put(id, colour, "", text, x-4, x+4, int(y), 8)
	mark.Attr("shape", dot.Literal("circle"))
	mark.Attr("color", quote(colour))
	guide := s.line(mark, s.point(textX, y), "grey80")
	guide.Attr("dir", dot.Literal("none"))
	guide.Attr("style", dot.Literal("dotted"))

	s.write(id+"_ms", fmt.Sprintf("%9s", trace.Millis(first.US)), "grey40", -90, -20, int(y))
	textEnd := textX + 16 + charWidth*float64(min(len(text), maxLine))
	s.write(id+"_text", text, colour, textX, textEnd, int(y))
	// Graphviz centres text, unless the line ends with \l. Insert that before the closing quote.
	flushLeft := strings.TrimSuffix(string(quote(text)), `"`) + `\l"`
	s.g.Node(id+"_text").Attr("label", dot.Literal(flushLeft))

	// Draw an arrow for each message. It is dashed if the time at one of its ends is unknown.
	for _, m := range l.Messages() {
		toX := s.laneX(m.To)
		switch {
		case m.Way == trace.Received: // the time of sending is unknown
			start := s.point(s.laneX(m.From), y+rowPitch/2)
			s.line(start, mark, colour).Attr("style", dot.Literal("dashed"))
		case m.Lost: // the arrow stops short of the receiver's lane
			distance := max(x-toX, toX-x, 1) // the absolute value, but never 0
			end := s.point(toX+(x-toX)*0.3*s.pitch/distance, y-rowPitch/2)
			s.line(mark, end, colour).Attr("arrowhead", dot.Literal("tee"))
		case m.ArrivedUS == nil: // the time of arrival is unknown
			end := s.point(toX, y-rowPitch/2)
			s.line(mark, end, colour).Attr("style", dot.Literal("dashed"))
		default: // end the arrow just above the first row that is not earlier than the arrival
			before := i + 1
			for before < len(s.lines) && s.lines[before].Steps[0].US < *m.ArrivedUS {
				before++
			}
			s.line(mark, s.point(toX, rowY(before)+rowPitch/4), colour)
		}
	}
}

// traceColour returns the colour of an event: red for a failure, black for the client's request and reply, green for committing
// and applying, blue for replication, and orange for the rest, such as elections.
func traceColour(s *trace.Step) string {
	dropped := s.Lost || s.Ignored || s.Way == trace.Withheld
	refused := s.Rejected || s.Status != message.Done
	if dropped || refused {
		return "red3"
	}

	switch s.Kind {
	case trace.Request, trace.Reply, trace.Note:
		return "black"
	case trace.Commit, trace.Apply:
		return "darkgreen"
	case trace.Append, trace.Ack, trace.Sync, trace.Snapshot, trace.Restore, trace.Confirm, trace.ConfirmAck:
		return "blue3"
	}
	return "darkorange3"
}
