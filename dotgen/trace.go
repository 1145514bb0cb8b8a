package dotgen

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/emicklei/dot"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

const (
	maxTraceRows = 120 // later lines of a whole trace are omitted
	excerptRows  = 28  // fit into the smallest frame

	// In points. x grows from the first lane, and y upward from the first row.
	rowPitch       = 22  // from one line of a trace to the next
	maxRowPitch    = 34  // the same for a short trace
	timeWidth      = 125 // to the left of the first lane
	lanesWidth     = 440 // that the lanes share
	wholeLanePitch = 50  // the least distance of two lanes in a whole trace
	aboveRows      = titleLines*linePitch + 55
)

// DrawTrace draws a trace as a sequence diagram. It has a lane for each node, and a row for each line of the trace's text. An arrow
// ends at the row before which its message arrived. Rows are evenly spaced, because an election takes a thousand times as long as
// a message.
func DrawTrace(t *trace.Trace) string {
	lines := t.Lines()
	var notes []string
	if len(lines) > maxTraceRows {
		notes = append(notes, fmt.Sprintf("%d later lines are not shown", len(lines)-maxTraceRows))
		lines = lines[:maxTraceRows]
	}

	// The frame grows until the lanes and the texts fit.
	s := newSequence(t, trace.Excerpt{Lines: lines})
	s.pitch = max(s.pitch, wholeLanePitch)
	for _, l := range lines {
		letters := min(utf8.RuneCountInString(visible(s.text(l))), maxLine)
		s.frame.width = max(s.frame.width, timeWidth+s.textX()+charWidth*float64(letters+1))
	}
	s.frame.height = max(s.frame.height, aboveRows-s.rowY(len(lines))+linePitch)
	return s.draw(t, notes)
}

// DrawTraceExcerpt is DrawTrace for a window. Its size is the same for every trace. Of an election or another long trace, it draws
// the main steps, as an interactive shell prints them.
func DrawTraceExcerpt(t *trace.Trace) string {
	e := t.Excerpt(t.Focus, excerptRows)
	var notes []string
	if e.Summary {
		notes = append(notes, "main steps in "+e.Company.Name())
	}
	if e.Omitted > 0 {
		notes = append(notes, fmt.Sprintf("%d lines are left out at the dashed line", e.Omitted))
	}
	if len(notes) > 0 {
		notes = append(notes, fmt.Sprintf("`trace --last` shows all %d lines", len(t.Lines())))
	}
	return newSequence(t, e).draw(t, notes)
}

// newSequence lays out some lines of a trace in the smallest frame.
func newSequence(t *trace.Trace, e trace.Excerpt) *sequence {
	lanes := traceLanes(e.Lines)
	return &sequence{
		drawing: drawing{
			g:     newGraph("trace"),
			frame: area{left: -timeWidth, top: aboveRows, width: frameWidth, height: frameHeight},
			ids:   idSet{},
		},
		lines:       e.Lines,
		torn:        e.Omitted > 0,
		showCompany: len(t.Companies()) > 1 && !e.Summary,
		lanes:       lanes,
		pitch:       min(lanesWidth/float64(len(lanes)), 110),
		rowPitch:    min(max(excerptRows*rowPitch/max(len(e.Lines), 1), rowPitch), maxRowPitch),
	}
}

// draw returns the diagram. notes say which lines are missing.
func (s *sequence) draw(t *trace.Trace, notes []string) string {
	if len(s.lines) == 0 {
		return emptyFrame("trace", "trace", "the trace has no events")
	}
	s.g.Attr("layout", dot.Literal("nop")) // use our own positions
	addFrame(s.g, s.frame)
	subject := "trace of `" + t.Command + "`"
	if companies := t.Companies(); len(companies) == 1 { // the rows name their companies only if there are several
		subject += " in " + companies[0].Name()
	}
	s.title(strings.Join(slices.Concat([]string{subject + ", in milliseconds"}, notes, t.Notes), "; "))

	for _, n := range s.lanes {
		s.lane(n)
	}
	for i := range s.lines {
		s.row(i)
	}
	if s.torn {
		s.tear(len(s.lines) / 2)
	}
	return write(s.g, "trace")
}

// traceLanes returns the nodes that take part in the lines, after the shell.
func traceLanes(lines []*trace.Line) (lanes []message.NodeID) {
	for _, l := range lines {
		for _, step := range l.Steps {
			lanes = append(lanes, step.Node)
		}
		for _, m := range l.Messages() {
			lanes = append(lanes, m.From, m.To)
		}
	}
	// Adding 1 wraps NoNode around to 0, so that the shell's lane comes first.
	return uniqueFunc(lanes, func(a, b message.NodeID) int { return int(int32(a+1) - int32(b+1)) })
}

// sequence is a sequence diagram that is being drawn.
type sequence struct {
	drawing
	lines       []*trace.Line
	torn        bool // lines are missing in the middle
	showCompany bool // each text names its company
	lanes       []message.NodeID
	pitch       float64 // points from one lane to the next
	rowPitch    int     // points from one row to the next
}

func (s *sequence) rowY(row int) float64 { return float64(-row * s.rowPitch) }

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

// lane draws a box with a node's name, and a vertical line from there to below the last row.
func (s *sequence) lane(n message.NodeID) {
	x := s.laneX(n)
	width := min(s.pitch-2, 50)
	name := trace.Name(n)
	label := fits(width, name, strings.TrimPrefix(name, "n"), name[:2])
	head := s.put("lane_"+name, grey, label, name, x-width/2, x+width/2, 30, 20)
	foot := s.point(x, s.rowY(len(s.lines)))
	s.line(head, foot, "grey60").Attr("dir", dot.Literal("none"))
}

// tear draws a dashed line above a row, where lines are left out.
func (s *sequence) tear(row int) {
	y := s.rowY(row) + float64(s.rowPitch)/2
	left := s.point(s.frame.left+10, y)
	right := s.point(s.frame.left+s.frame.width-10, y)
	s.line(left, right, "black").Attr("dir", dot.Literal("none")).Attr("style", dot.Literal("dashed"))
}

// textX returns the position at which the texts begin.
func (s *sequence) textX() float64 { return s.pitch*float64(len(s.lanes)-1) + 36 }

// text returns the text of a line's row.
func (s *sequence) text(l *trace.Line) string {
	const maxActors = 24 // characters; the dots on the lanes show the others
	text := cut(l.Actors(), maxActors) + ": " + l.Label()
	if first := l.Steps[0]; s.showCompany && first.InCompany {
		return "[" + first.Company.Name() + "] " + text
	}
	return text
}

// row draws one line of the trace: its time, a dot on the lane of each node that takes its steps, its messages and its text.
func (s *sequence) row(i int) {
	l := s.lines[i]
	y := s.rowY(i)
	id := "event_" + strconv.Itoa(i+1)
	first := l.Steps[0]
	colour := traceColour(l.Steps[len(l.Steps)-1])
	textX := s.textX()
	text := s.text(l)

	marks := map[message.NodeID]dot.Node{}
	for _, step := range l.Steps {
		if _, drawn := marks[step.Node]; drawn {
			continue
		}
		x := s.laneX(step.Node)
		mark := s.put(id, colour, "", text, x-4, x+4, int(y), 8)
		mark.Attr("shape", dot.Literal("circle"))
		mark.Attr("color", quote(colour))
		marks[step.Node] = mark
	}
	guide := s.line(marks[first.Node], s.point(textX-4, y), "grey80")
	guide.Attr("dir", dot.Literal("none"))
	guide.Attr("style", dot.Literal("dotted"))

	s.write(id+"_ms", fmt.Sprintf("%10s", trace.Millis(first.US)), "grey40", 10-timeWidth, -30, int(y))
	s.writeFrom(id+"_text", text, colour, textX, int(y))
	for _, m := range l.Messages() {
		s.arrow(i, m, marks[m.Node], colour)
	}
}

// arrow draws a message of row i, whose step has the given mark. It is dashed if the time at one of its ends is unknown.
func (s *sequence) arrow(i int, m *trace.Step, mark dot.Node, colour string) {
	y := s.rowY(i)
	halfRow := float64(s.rowPitch) / 2
	fromX := s.laneX(m.From)
	toX := s.laneX(m.To)
	switch {
	case m.Way == trace.Received: // the time of sending is unknown
		s.line(s.point(fromX, y+halfRow), mark, colour).Attr("style", dot.Literal("dashed"))
	case m.Lost: // the arrow stops short of the receiver's lane
		end := s.point(toX+math.Copysign(0.3*s.pitch, fromX-toX), y-halfRow)
		s.line(mark, end, colour).Attr("arrowhead", dot.Literal("tee"))
	case m.ArrivedUS == nil: // the time of arrival is unknown
		s.line(mark, s.point(toX, y-halfRow), colour).Attr("style", dot.Literal("dashed"))
	default:
		s.line(mark, s.point(toX, s.rowY(s.rowAfter(i, m))+halfRow/2), colour)
	}
}

// rowAfter returns the first row after row i that is not earlier than the arrival of m. A row that several nodes share has the time
// of the first, so the recipient's own step counts too. Otherwise a reply could be drawn above the request that caused it.
func (s *sequence) rowAfter(i int, m *trace.Step) int {
	byRecipient := func(step *trace.Step) bool { return step.Node == m.To && step.US >= *m.ArrivedUS }
	for row := i + 1; row < len(s.lines); row++ {
		steps := s.lines[row].Steps
		if steps[0].US >= *m.ArrivedUS || slices.ContainsFunc(steps, byRecipient) {
			return row
		}
	}
	return len(s.lines)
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
