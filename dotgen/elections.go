package dotgen

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/emicklei/dot"

	"dmalloc/internal/core/picture"
	"dmalloc/message"
)

const (
	// DefaultTenures is how many tenures of each company a picture shows at most, unless it is told otherwise.
	DefaultTenures = 50

	maxMoments = 120  // beginnings, ends and events on the axis; earlier ones are left out
	maxEvents  = 24   // events that have a line; earlier ones are left out
	axis       = 1000 // points that the time takes
	rest       = 60   // points for what lasts
	levels     = 7    // lines of text for events
)

// Elections is what DrawElections draws.
type Elections struct {
	State   picture.State // its companies, also those of which no election is known, and its events
	Tenures []message.Tenure
	Limit   int // of tenures a company, the last ones; 0 means DefaultTenures
}

// DrawElections draws one axis of time for all companies: who led each, and how long nobody did. Where much happened the axis is
// wide, and where nothing did it is narrow: a gap of 0.3 s can be read beside a reign of an hour.
func DrawElections(in Elections) string {
	all := uniqueFunc(in.Tenures, func(a, b message.Tenure) int {
		return cmp.Or(cmp.Compare(a.Company, b.Company), cmp.Compare(a.Term, b.Term), cmp.Compare(a.FromMS, b.FromMS), cmp.Compare(a.Leader, b.Leader),
			cmp.Compare(a.ToMS, b.ToMS), cmp.Compare(a.GapMS, b.GapMS))
	})
	if len(all) == 0 {
		g := newGraph("elections")
		note(g, "note", "no elections recorded")
		return write(g, "elections")
	}
	in.State = ordered(in.State)
	all, hidden := lastTenures(all, cmp.Or(max(in.Limit, 0), DefaultTenures))
	events := eventsOf(in.State, all)
	x := newScale(all, events)
	g := newGraph("elections")
	g.Attr("layout", dot.Literal("nop")) // every node has its place
	g.Attr("labelloc", dot.Literal("t"))
	lanes := lanesOf(in.State, all)
	pitch := min(max(1300/len(lanes), 18), 26) // points from one company to the next
	d := drawing{g: g, x: x, ids: once{}, bar: pitch - 7}
	for i, id := range lanes {
		d.lane(id, -i*pitch, slices.DeleteFunc(slices.Clone(all), func(t message.Tenure) bool { return t.Company != id }), in.State)
	}
	d.ticks(-len(lanes) * pitch)
	d.events(events, (len(lanes)-1)*pitch)
	corner(g, axis+rest+130, 0)
	title := "leaders of each company, in seconds since " + time.UnixMilli(x.moments[0]).UTC().Format("2006-01-02 15:04:05.000") + " UTC"
	if hidden += x.hidden; hidden > 0 {
		title += fmt.Sprintf("; %d earlier terms not shown", hidden)
	}
	g.Attr("label", quote(title))
	return write(g, "elections")
}

// lastTenures keeps the last ones of each company, and counts the others.
func lastTenures(all []message.Tenure, limit int) (out []message.Tenure, hidden int) {
	for i, t := range all {
		if i+limit < len(all) && all[i+limit].Company == t.Company {
			hidden++
			continue
		}
		out = append(out, t)
	}
	return out, hidden
}

// lanesOf are the companies that have a line.
func lanesOf(s picture.State, all []message.Tenure) (ids []message.CompanyID) {
	for _, c := range s.Companies {
		ids = append(ids, c.ID)
	}
	for _, t := range all {
		ids = append(ids, t.Company)
	}
	return unique(ids)
}

// eventsOf are what happened to nodes and links since the first tenure: what explains an election.
func eventsOf(s picture.State, all []message.Tenure) (out []picture.Event) {
	first := begin(slices.MinFunc(all, func(a, b message.Tenure) int { return cmp.Compare(begin(a), begin(b)) }))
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

// begin is when a tenure's company lost the leader before it.
func begin(t message.Tenure) int64 { return t.FromMS - max(t.GapMS, 0) }

// scale says where a moment stands on the axis.
type scale struct {
	moments []int64   // Unix milliseconds, at which something happened
	at      []float64 // where each stands
	hidden  int       // tenures that ended before the first moment
}

func newScale(all []message.Tenure, events []picture.Event) scale {
	var m []int64
	for _, t := range all {
		m = append(m, begin(t), t.FromMS)
		if t.ToMS != 0 {
			m = append(m, t.ToMS)
		}
	}
	for _, e := range events {
		m = append(m, e.AtMS)
	}
	m = unique(m)
	m = m[max(len(m)-maxMoments, 0):]
	s := scale{moments: m, at: make([]float64, len(m))}
	for i := 1; i < len(m); i++ {
		s.at[i] = s.at[i-1] + math.Log2(1+math.Abs(float64(m[i])-float64(m[i-1]))/20)
	}
	if whole := s.at[len(m)-1]; whole > 0 {
		for i := range s.at {
			s.at[i] *= axis / whole
		}
	}
	for _, t := range all {
		if t.ToMS != 0 && t.ToMS < m[0] {
			s.hidden++
		}
	}
	return s
}

// x is the place of a moment; what came before the axis begins there.
func (s scale) x(ms int64) float64 {
	i, _ := slices.BinarySearch(s.moments, ms)
	return s.at[min(i, len(s.at)-1)]
}

// since writes a moment in seconds from the beginning of the axis.
func (s scale) since(ms int64) string { return seconds(ms - s.moments[0]) }

// drawing puts boxes where they belong.
type drawing struct {
	g   *dot.Graph
	x   scale
	ids once
	bar int // how high a tenure is drawn
}

// put draws a box from left to right around a height, all in points.
func (d *drawing) put(id, colour, label, hint string, left, right float64, y, tall int) dot.Node {
	n := box(d.g, d.ids.id(id), colour, label)
	n.Attr("pos", quote(fmt.Sprintf("%.1f,%d", (left+right)/2, y)))
	n.Attr("width", quote(fmt.Sprintf("%.3f", max(right-left, 1)/72)))
	n.Attr("height", quote(fmt.Sprintf("%.3f", float64(tall)/72)))
	n.Attr("fixedsize", dot.Literal("shape")) // a text that is wider than expected is no warning
	n.Attr("fontsize", dot.Literal("10"))
	if hint != "" {
		n.Attr("tooltip", quote(hint))
	}
	return n
}

// write puts text somewhere, without a box.
func (d *drawing) write(id, text, colour string, left, right float64, y int) {
	n := d.put(id, white, text, text, left, right, y, 14)
	n.Attr("shape", dot.Literal("plaintext"))
	n.Attr("style", quote(""))
	n.Attr("fontcolor", quote(colour))
}

// fits is a text if a box is wide enough for it, or else the shorter one, or nothing.
func fits(width float64, texts ...string) string {
	for _, t := range texts {
		if float64(len(t))*6.3 <= width {
			return t
		}
	}
	return ""
}

// lane draws one company.
func (d *drawing) lane(id message.CompanyID, y int, all []message.Tenure, s picture.State) {
	name := "company_" + id.String()
	d.write(name, companyName(id), "black", -90, -6, y)
	led := true
	if i := slices.IndexFunc(s.Companies, func(c picture.Company) bool { return c.ID == id }); i >= 0 {
		led = s.Companies[i].Leader != nil
	}
	if len(all) == 0 {
		d.write(name+"_unknown", "no elections recorded", inkGrey, 0, 140, y)
	}
	for i, t := range all {
		if t.ToMS != 0 && t.ToMS < d.x.moments[0] {
			continue
		}
		if t.GapMS > 0 {
			d.gap(fmt.Sprintf("%s_before_%d", name, t.Term), seconds(t.GapMS), d.x.x(begin(t)), d.x.x(t.FromMS), y)
		}
		left, right := d.x.x(t.FromMS), float64(axis+rest)
		hint := fmt.Sprintf("%s, term %s: %s since %s", companyName(id), message.TermText(t.Term), nodeName(t.Leader), d.x.since(t.FromMS))
		last := i == len(all)-1
		if t.ToMS != 0 {
			right = d.x.x(t.ToMS)
			hint = fmt.Sprintf("%s, term %s: %s from %s to %s, for %s", companyName(id), message.TermText(t.Term), nodeName(t.Leader), d.x.since(t.FromMS), d.x.since(t.ToMS), seconds(t.ToMS-t.FromMS))
		} else if last && !led {
			right = axis
		}
		label := fits(right-left, nodeName(t.Leader)+", term "+message.TermText(t.Term), nodeName(t.Leader), t.Leader.String())
		d.put(fmt.Sprintf("%s_term_%d", name, t.Term), hue(t.Leader), label, hint, left, right, y, d.bar)
		if last && !led {
			d.gap(name+"_now", "no leader", right, axis+rest, y)
		}
	}
}

// gap draws a time without a leader.
func (d *drawing) gap(id, text string, left, right float64, y int) {
	n := d.put(id, red, fits(right-left, text, fmt.Sprintf("%.4s", text)), text+" without a leader", left, right, y, 10)
	n.Attr("fillcolor", quote("#e57373"))
	n.Attr("color", quote(inkRed))
	n.Attr("fontsize", dot.Literal("8"))
}

// hue is the colour of a leader. Its number stands in the box.
func hue(n message.NodeID) string {
	all := []string{"#bfe3c9", "#c6cdf0", "#ffe6a8", "#d9c7e8", "#b8e0e6", "#f3d3b4", "#dfe3b0", "#d5d5d5"}
	return all[int(n)%len(all)]
}

// ticks writes the seconds below the lanes, where there is room.
func (d *drawing) ticks(y int) {
	free := math.Inf(-1)
	for i, ms := range d.x.moments {
		if at := d.x.at[i]; at >= free {
			text := strconv.FormatFloat(float64(ms-d.x.moments[0])/1000, 'f', 2, 64)
			d.write("time_"+strconv.FormatInt(ms-d.x.moments[0], 10), text, inkGrey, at-30, at+30, y+4)
			free = at + float64(len(text))*6.5 + 8
		}
	}
}

// events draws a line through all lanes for each event, and its text above them, so high that no later line runs through it. Boxes are
// drawn in the order of their ids, and these come first, so that a line covers no box.
func (d *drawing) events(all []picture.Event, tall int) {
	type flag struct {
		at    float64
		level int
	}
	var later []flag
	for _, e := range slices.Backward(all) {
		if e.AtMS < d.x.moments[0] {
			continue
		}
		id, text := "at_event_"+strconv.FormatUint(e.ID, 10), cut(e.Text, 34)
		f, end := flag{at: d.x.x(e.AtMS)}, d.x.x(e.AtMS)+float64(utf8.RuneCountInString(text))*6.2
		for _, l := range later {
			if l.at <= end+4 {
				f.level = max(f.level, l.level+1)
			}
		}
		if f.level >= levels { // the line has its text as a hint
			f.level = 0
		} else {
			d.write(id+"_text", text, inkRed, f.at, end, 20+f.level*13)
			later = append(later, f)
		}
		top := 14 + f.level*13
		line := d.put(id, red, "", d.x.since(e.AtMS)+": "+e.Text, f.at-0.5, f.at+0.5, (top-tall-12)/2, top+tall+12)
		line.Attr("color", quote(inkRed))
		line.Attr("fillcolor", quote(inkRed))
	}
}
