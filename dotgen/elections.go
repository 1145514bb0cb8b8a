package dotgen

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emicklei/dot"

	"dmalloc/election"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// This file draws the timeline of leaders. Each company has a lane: a horizontal row with a bar for each tenure (one leader's
// uninterrupted period in office) and a red box for each gap without a leader. Events of nodes and faults are vertical lines
// across all lanes. Positions are in points, of which Graphviz has 72 to the inch. x grows to the right from the start of the
// axis, and y grows upward from the first lane, so the later lanes have negative y.

const (
	// DefaultTenures is the default limit on the tenures (leader terms) shown for each company.
	DefaultTenures = 50

	maxMoments  = 120 // term starts, term ends and events on the axis; earlier ones are omitted
	maxEvents   = 24  // events that have a line; earlier ones are left out
	eventLevels = 7   // rows of event labels above the lanes

	laneNameWidth = 95  // to the left of the axis
	axisWidth     = 880 // of the time axis
	openTermWidth = 125 // extra width for terms that have not ended
	eventsBottom  = 30  // from the middle of the first lane to the lowest row of event labels
	aboveLanes    = eventsBottom + (eventLevels+titleLines)*linePitch + 10
	belowLanes    = 20 // for the labels of the axis
)

// The text of a drawing with explicit positions.
const (
	drawingFontSize = 12
	charWidth       = 7.5
	linePitch       = 15 // from one line to the next
	titleLines      = 3
)

// Elections is what DrawElections draws.
type Elections struct {
	State   picture.State // supplies the events and the companies, including those with no known election
	Tenures []message.Tenure
	Limit   int // most recent tenures per company; 0 means DefaultTenures
}

// DrawElections draws a timeline of each company's leaders and leaderless periods. The axis stretches where much happened and
// shrinks where nothing did, so that a gap of 0.3 s is legible next to a term of an hour.
func DrawElections(in Elections) string {
	all := uniqueFunc(in.Tenures, compareTenures)
	if len(all) == 0 {
		return emptyFrame("elections", "elections", "no elections recorded")
	}

	in.State = ordered(in.State)
	limit := cmp.Or(max(in.Limit, 0), DefaultTenures)
	all, hidden := lastTenures(all, limit)
	events := eventsOf(in.State, all)
	timeline := newScale(all, events)

	g := newGraph("elections")
	g.Attr("layout", dot.Literal("nop")) // use our own positions

	lanes := lanesOf(in.State, all)
	// The lanes share the height of the smallest frame, but each gets between 20 and 44 points.
	pitch := min(max((frameHeight-aboveLanes-belowLanes)/len(lanes), 20), 44)
	frame := area{
		left:   -laneNameWidth,
		top:    aboveLanes,
		width:  frameWidth,
		height: float64(max(frameHeight, aboveLanes+len(lanes)*pitch+belowLanes)),
	}
	addFrame(g, frame)

	d := drawing{g: g, frame: frame, scale: timeline, ids: idSet{}, bar: pitch * 3 / 4}
	for i, id := range lanes {
		tenures := slices.DeleteFunc(slices.Clone(all), func(t message.Tenure) bool { return t.Company != id })
		d.lane(id, -i*pitch, tenures, in.State)
	}
	d.ticks(-len(lanes) * pitch)
	d.events(events, (len(lanes)-1)*pitch)

	start := time.UnixMilli(timeline.moments[0]).UTC().Format("2006-01-02 15:04:05.000")
	title := "leaders of each company, in seconds since " + start + " UTC"
	hidden += timeline.hidden
	if hidden > 0 {
		title += fmt.Sprintf("; %d earlier terms not shown", hidden)
	}
	if in.State.Partial != "" {
		title = in.State.Partial + "; " + title
	}
	d.title(title)
	return write(g, "elections")
}

// compareTenures orders tenures by company and term, and then by all other fields (DOTGEN1).
func compareTenures(a, b message.Tenure) int {
	return cmp.Or(
		cmp.Compare(a.Company, b.Company),
		cmp.Compare(a.Term, b.Term),
		cmp.Compare(a.FromMS, b.FromMS),
		cmp.Compare(a.Leader, b.Leader),
		cmp.Compare(a.ToMS, b.ToMS),
		cmp.Compare(a.GapMS, b.GapMS),
		cmp.Compare(a.EndSeenBy, b.EndSeenBy),
	)
}

// lastTenures keeps the last limit tenures of each company, and counts the others. all must be sorted by company and term.
func lastTenures(all []message.Tenure, limit int) (out []message.Tenure, hidden int) {
	for i, t := range all {
		if i+limit < len(all) && all[i+limit].Company == t.Company { // the company has at least limit later tenures
			hidden++
			continue
		}
		out = append(out, t)
	}
	return out, hidden
}

// lanesOf returns the companies that get a lane.
func lanesOf(s picture.State, all []message.Tenure) (ids []message.CompanyID) {
	for _, c := range s.Companies {
		ids = append(ids, c.ID)
	}
	for _, t := range all {
		ids = append(ids, t.Company)
	}
	return unique(ids)
}

// eventsOf returns the node and fault events since the first tenure, which may explain an election.
func eventsOf(s picture.State, all []message.Tenure) (out []picture.Event) {
	earliest := slices.MinFunc(all, func(a, b message.Tenure) int { return cmp.Compare(gapStart(a), gapStart(b)) })
	first := gapStart(earliest)
	for _, e := range s.Events {
		if (e.Kind == "node" || e.Kind == "fault") && e.AtMS >= first {
			out = append(out, e)
		}
	}
	out = uniqueFunc(out, func(a, b picture.Event) int {
		return cmp.Or(cmp.Compare(a.AtMS, b.AtMS), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Text, b.Text))
	})
	return out[max(len(out)-maxEvents, 0):]
}

// gapStart returns the time at which the company lost the leader that preceded a tenure.
func gapStart(t message.Tenure) int64 { return t.FromMS - max(t.GapMS, 0) }

// scale maps times to positions on the axis.
type scale struct {
	moments []int64   // Unix milliseconds, at which something happened
	at      []float64 // position of each moment
	hidden  int       // tenures that ended before the first moment
}

// newScale builds an axis from the moments at which a gap, a tenure or an event begins or ends. It keeps the last maxMoments.
func newScale(all []message.Tenure, events []picture.Event) scale {
	var moments []int64
	for _, t := range all {
		moments = append(moments, gapStart(t), t.FromMS)
		if t.ToMS != 0 {
			moments = append(moments, t.ToMS)
		}
	}
	for _, e := range events {
		moments = append(moments, e.AtMS)
	}
	moments = unique(moments)
	moments = moments[max(len(moments)-maxMoments, 0):]

	// The distance between two moments grows with the logarithm of the time between them. The sum then fills the axis.
	s := scale{moments: moments, at: make([]float64, len(moments))}
	for i := 1; i < len(moments); i++ {
		elapsedMS := math.Abs(float64(moments[i]) - float64(moments[i-1]))
		s.at[i] = s.at[i-1] + math.Log2(1+elapsedMS/20)
	}
	if whole := s.at[len(moments)-1]; whole > 0 {
		for i := range s.at {
			s.at[i] *= axisWidth / whole
		}
	}

	for _, t := range all {
		if t.ToMS != 0 && t.ToMS < moments[0] {
			s.hidden++
		}
	}
	return s
}

// x returns the position of a time, which should be one of the moments. Times before the start of the axis map to its start.
func (s scale) x(ms int64) float64 {
	i, _ := slices.BinarySearch(s.moments, ms)
	return s.at[min(i, len(s.at)-1)]
}

// since formats a time as seconds since the start of the axis.
func (s scale) since(ms int64) string { return seconds(ms - s.moments[0]) }

// drawing places boxes at explicit positions.
type drawing struct {
	g     *dot.Graph
	frame area
	scale scale
	ids   idSet
	bar   int // height of a tenure's bar
}

// put draws a box that spans from left to right and is centred on y. All values are in points. hint is its tooltip, or "".
func (d *drawing) put(id, colour, label, hint string, left, right float64, y, height int) dot.Node {
	n := box(d.g, d.ids.id(id), colour, label)
	n.Attr("pos", quote(fmt.Sprintf("%.1f,%d", (left+right)/2, y)))
	n.Attr("width", quote(fmt.Sprintf("%.3f", max(right-left, 1)/72)))
	n.Attr("height", quote(fmt.Sprintf("%.3f", float64(height)/72)))
	n.Attr("fixedsize", dot.Literal("shape")) // avoids a warning if the text is wider than expected
	n.Attr("fontsize", drawingFontSize)
	if hint != "" {
		n.Attr("tooltip", tooltip(hint))
	}
	return n
}

// write draws text without a box.
func (d *drawing) write(id, text, colour string, left, right float64, y int) dot.Node {
	n := d.put(id, white, text, "", left, right, y, linePitch)
	n.Attr("shape", dot.Literal("plaintext"))
	n.Attr("style", quote(""))
	n.Attr("margin", 0)
	n.Attr("fontcolor", quote(colour))
	return n
}

// writeFrom draws text that begins at left. It is cut at the edge of the frame, and its tooltip has all of it.
func (d *drawing) writeFrom(id, text, colour string, left float64, y int) {
	shown := cut(visible(text), charsIn(d.frame.left+d.frame.width-left, drawingFontSize))
	n := d.write(id, shown, colour, left, left+charWidth*float64(utf8.RuneCountInString(shown)), y)
	// Graphviz centres text, unless the line ends with \l. Insert that before the closing quote.
	n.Attr("label", dot.Literal(strings.TrimSuffix(string(quote(shown)), `"`)+`\l"`))
	n.Attr("tooltip", tooltip(text))
}

// title draws text in the top left corner of the frame.
func (d *drawing) title(text string) {
	const margin = 8
	letters := charsIn(frameWidth-2*margin, drawingFontSize)
	for i, line := range wrapInto(text, letters, titleLines) {
		d.writeFrom("title", line, "black", d.frame.left+margin, int(d.frame.top)-(i+1)*linePitch)
	}
}

// fits returns the first of the texts that fits into width, or "" if none does.
func fits(width float64, texts ...string) string {
	for _, t := range texts {
		if float64(utf8.RuneCountInString(t))*charWidth <= width {
			return t
		}
	}
	return ""
}

// lane draws one company at the height y: its name to the left of the axis, and then all its tenures with the gaps between them.
func (d *drawing) lane(id message.CompanyID, y int, all []message.Tenure, s picture.State) {
	name := "company_" + id.String()
	d.writeFrom(name, companyName(id), "black", 8-laneNameWidth, y)
	hasLeader := true
	if i := slices.IndexFunc(s.Companies, func(c picture.Company) bool { return c.ID == id }); i >= 0 {
		hasLeader = s.Companies[i].Leader != nil
	}
	if len(all) == 0 {
		d.writeFrom(name+"_unknown", "no elections recorded", inkGrey, 0, y)
	}

	for i, t := range all {
		if t.ToMS != 0 && t.ToMS < d.scale.moments[0] {
			continue // it ended before the axis begins
		}

		// The gap before the tenure.
		if t.GapMS > 0 {
			length := seconds(t.GapMS)
			if i > 0 && all[i-1].EndSeenBy == election.ByNobody {
				length = "≤" + length // no node saw the previous tenure end, so the gap may have been shorter
			}
			gapID := fmt.Sprintf("%s_before_%d", name, t.Term)
			d.gap(gapID, length, d.scale.x(gapStart(t)), d.scale.x(t.FromMS), y)
		}

		// The tenure's bar. An open one extends past the axis, unless the company has lost its leader since.
		leaderlessNow := i == len(all)-1 && !hasLeader
		left := d.scale.x(t.FromMS)
		right := float64(axisWidth + openTermWidth)
		if t.ToMS != 0 {
			right = d.scale.x(t.ToMS)
		} else if leaderlessNow {
			right = axisWidth
		}
		leader := nodeName(t.Leader)
		label := fits(right-left, leader+", term "+message.TermText(t.Term), leader, t.Leader.String())
		d.put(fmt.Sprintf("%s_term_%d", name, t.Term), hue(t.Leader), label, d.tenureHint(t), left, right, y, d.bar)

		if leaderlessNow {
			d.gap(name+"_now", "no leader", right, axisWidth+openTermWidth, y)
		}
	}
}

// tenureHint returns the tooltip of a tenure's bar.
func (d *drawing) tenureHint(t message.Tenure) string {
	who := fmt.Sprintf("%s, term %s: %s", companyName(t.Company), message.TermText(t.Term), nodeName(t.Leader))
	from := d.scale.since(t.FromMS)
	if t.ToMS == 0 {
		return who + " since " + from
	}

	hint := fmt.Sprintf("%s from %s to %s, for %s", who, from, d.scale.since(t.ToMS), seconds(t.ToMS-t.FromMS))
	if t.EndSeenBy == election.ByNobody {
		hint += " or longer"
	}
	return hint
}

// gap draws a period without a leader. If text, such as "0.312 s", does not fit, it tries a shorter form, such as "0.31".
func (d *drawing) gap(id, text string, left, right float64, y int) {
	short := text
	if point := strings.IndexByte(text, '.'); point >= 0 {
		short = text[:point+len(".00")]
	}
	n := d.put(id, red, fits(right-left, text, short), text+" without a leader", left, right, y, 14)
	n.Attr("fillcolor", quote("#e57373"))
	n.Attr("color", quote(inkRed))
	n.Attr("fontsize", 11)
}

// hue returns the colour of a leader. Its box also shows the node's number.
func hue(n message.NodeID) string {
	all := []string{"#bfe3c9", "#c6cdf0", "#ffe6a8", "#d9c7e8", "#b8e0e6", "#f3d3b4", "#dfe3b0", "#d5d5d5"}
	return all[int(n)%len(all)]
}

// ticks labels the axis in seconds, skipping labels that would overlap.
func (d *drawing) ticks(y int) {
	free := math.Inf(-1) // the first position at which another label fits
	for i, ms := range d.scale.moments {
		if at := d.scale.at[i]; at >= free {
			elapsedMS := ms - d.scale.moments[0]
			text := strconv.FormatFloat(float64(elapsedMS)/1000, 'f', 2, 64)
			d.write("time_"+strconv.FormatInt(elapsedMS, 10), text, inkGrey, at-30, at+30, y)
			free = at + float64(len(text))*charWidth + 12
		}
	}
}

// events draws a vertical line through all lanes for each event. Its label goes above the lanes, high enough that no later line
// crosses it. Boxes are drawn in id order and these ids sort first, so a line never covers a box.
func (d *drawing) events(all []picture.Event, height int) {
	// A flag is an event's line with its label. at is its position on the axis, and level is the label's row, from 0 upward.
	type flag struct {
		at    float64
		level int
	}
	var later []flag // those drawn so far: the events are drawn from the newest to the oldest
	for _, e := range slices.Backward(all) {
		if e.AtMS < d.scale.moments[0] {
			continue
		}

		id := "at_event_" + strconv.FormatUint(e.ID, 10)
		text := cut(e.Text, 34)
		f := flag{at: d.scale.x(e.AtMS)}
		// The label extends to the right, so raise it above the later flags that it reaches.
		end := f.at + float64(utf8.RuneCountInString(text))*charWidth
		for _, l := range later {
			if l.at <= end+4 {
				f.level = max(f.level, l.level+1)
			}
		}
		if f.level >= eventLevels { // no space for a label; the line's tooltip has the text
			f.level = 0
		} else {
			d.writeFrom(id+"_text", text, inkRed, f.at+3, eventsBottom+f.level*linePitch)
			later = append(later, f)
		}

		// The line is a box one point wide. It reaches from the top of its label to just below the last lane.
		top := eventsBottom + f.level*linePitch + linePitch/2
		bottom := -height - d.bar/2 - 3
		about := d.scale.since(e.AtMS) + ": " + e.Text
		line := d.put(id, red, "", about, f.at-0.5, f.at+0.5, (top+bottom)/2, top-bottom)
		line.Attr("color", quote(inkRed))
		line.Attr("fillcolor", quote(inkRed))
	}
}
