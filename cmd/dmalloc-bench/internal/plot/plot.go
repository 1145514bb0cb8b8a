package plot

import (
	"bytes"
	"cmp"
	"fmt"
	"html"
	"math"
	"slices"
)

// Series is one line of a plot. X and Y have the same length. The axes are logarithmic, so points that are not positive are omitted, along
// with the segments that lead to them.
type Series struct {
	Name   string
	X, Y   []float64
	Colour int  // palette index; related series share a colour
	Dashed bool // distinguishes series that share a colour
}

// Panel is one pair of axes.
type Panel struct {
	Title  string
	X, Y   string // axis labels, with units
	Series []Series
}

// Dimensions in pixels. left, right, top and bottom are the margins around a panel's axes.
const (
	panelWidth = 420
	height     = 340
	left       = 64 // from a panel's edge to its axis
	right      = 16
	top        = 64
	bottom     = 84
	legendStep = 18 // height of a line of the legend
)

// style is the CSS for light and dark mode. The class cN colours the line of a series with colour N, and pN its points.
const style = `
text { font: 12px system-ui, sans-serif; fill: #24292f; }
.title { font-weight: 600; font-size: 14px; }
.back { fill: #ffffff; }
.axis { stroke: #57606a; stroke-width: 1; fill: none; }
.grid { stroke: #d0d7de; stroke-width: 1; fill: none; }
.line { fill: none; stroke-width: 2; }
.dash { stroke-dasharray: 6 4; }
.c0 { stroke: #0550ae; } .p0 { fill: #0550ae; }
.c1 { stroke: #bc4c00; } .p1 { fill: #bc4c00; }
.c2 { stroke: #116329; } .p2 { fill: #116329; }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3; }
.back { fill: #0d1117; }
.axis { stroke: #8b949e; }
.grid { stroke: #30363d; }
.c0 { stroke: #79c0ff; } .p0 { fill: #79c0ff; }
.c1 { stroke: #ffa657; } .p1 { fill: #ffa657; }
.c2 { stroke: #7ee787; } .p2 { fill: #7ee787; }
}
`

// colours is the number of series colours in style.
const colours = 3

// SVG draws panels side by side under a title.
func SVG(title string, panels ...Panel) []byte {
	var b bytes.Buffer
	width := panelWidth * max(1, len(panels))
	fullHeight := height
	for i := range panels {
		legendLines := (len(panels[i].Series) + 1) / 2 // two series on each line; height allows for one line
		fullHeight = max(fullHeight, height+legendStep*(legendLines-1))
	}

	begin(&b, title, "", width, fullHeight, left)
	for i := range panels {
		panels[i].draw(&b, float64(i*panelWidth))
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// begin writes the start of a picture: its styles, its background, and its title at x.
func begin(b *bytes.Buffer, title, moreStyle string, width, height, x int) {
	fmt.Fprintf(b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %d %d" role="img" aria-label="%s">`,
		width, height, width, height, html.EscapeString(title))
	fmt.Fprintf(b, "\n<style>%s%s</style>\n", style, moreStyle)
	fmt.Fprintf(b, `<rect class="back" width="%d" height="%d"/>`+"\n", width, height)
	fmt.Fprintf(b, `<text class="title" x="%d" y="24">%s</text>`+"\n", x, html.EscapeString(title))
}

// axis maps values to coordinates on a logarithmic scale.
type axis struct {
	from, to float64 // decimal logarithms of the first and the last value
	at, end  float64 // coordinates of those values in the picture
}

// place returns the coordinate of a value.
func (a axis) place(v float64) float64 {
	fraction := (math.Log10(v) - a.from) / (a.to - a.from)
	return a.at + fraction*(a.end-a.at)
}

// drawn reports whether a point can be drawn on logarithmic axes.
func drawn(x, y float64) bool {
	return x > 0 && y > 0 && !math.IsInf(x, 0) && !math.IsInf(y, 0)
}

// draw draws a panel whose left edge is at x.
func (p *Panel) draw(b *bytes.Buffer, x float64) {
	var xs, ys []float64
	for _, s := range p.Series {
		for i := range s.X {
			if drawn(s.X[i], s.Y[i]) {
				xs = append(xs, s.X[i])
				ys = append(ys, s.Y[i])
			}
		}
	}

	// The edges and the center of the area inside the axes.
	xLeft, xRight := x+left, x+panelWidth-right
	yTop, yBottom := float64(top), float64(height-bottom)
	xCenter, yCenter := (xLeft+xRight)/2, (yTop+yBottom)/2

	fmt.Fprintf(b, `<text x="%.1f" y="%.1f">%s</text>`+"\n", xLeft, yTop-14, html.EscapeString(p.Title))
	fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle">%s</text>`+"\n", xCenter, yBottom+36, html.EscapeString(p.X))
	fmt.Fprintf(b, `<text transform="translate(%.1f %.1f) rotate(-90)" text-anchor="middle">%s</text>`+"\n",
		x+16, yCenter, html.EscapeString(p.Y))
	if len(xs) == 0 {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle">nothing was measured</text>`+"\n", xCenter, yCenter)
		fmt.Fprintf(b, `<path class="axis" d="M%.1f %.1fV%.1fH%.1f"/>`+"\n", xLeft, yTop, yBottom, xRight)
		return
	}

	// The x axis spans the values, and the y axis spans whole decades. Neither may have a length of zero.
	slices.Sort(xs)
	xs = slices.Compact(xs)
	across := axis{from: math.Log10(xs[0]), to: math.Log10(xs[len(xs)-1]), at: xLeft + 12, end: xRight - 12}
	if len(xs) == 1 {
		across.from--
		across.to++
	}
	up := axis{
		from: math.Floor(math.Log10(slices.Min(ys))),
		to:   math.Ceil(math.Log10(slices.Max(ys))),
		at:   yBottom,
		end:  yTop,
	}
	if up.from == up.to {
		up.to++
	}

	p.grid(b, xs, across, up, xLeft, xRight)
	for i := range p.Series {
		p.Series[i].draw(b, across, up)
	}
	p.legend(b, xLeft, yBottom+56)
}

// legend draws a sample and the name of each series, in two columns that start at xLeft and yTop.
func (p *Panel) legend(b *bytes.Buffer, xLeft, yTop float64) {
	const columnWidth = 170
	for i, s := range p.Series {
		x := xLeft + float64(i%2)*columnWidth
		y := yTop + float64(i/2*legendStep)
		fmt.Fprintf(b, `<path class="%s" d="M%.1f %.1fH%.1f"/>`, s.class(), x, y-4, x+26)
		s.mark(b, x+13, y-4)
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f">%s</text>`+"\n", x+32, y, html.EscapeString(s.Name))
	}
}

// grid draws the axes, with grid lines at 1, 2 and 5 times each power of ten on y, and a tick at each value of x. across is the
// x axis, and up is the y axis.
func (p *Panel) grid(b *bytes.Buffer, xs []float64, across, up axis, xLeft, xRight float64) {
	labelAll := up.to-up.from <= 2 // with more decades, only the powers of ten get labels
	for exponent := up.from; exponent <= up.to; exponent++ {
		for _, multiple := range []float64{1, 2, 5} {
			if exponent == up.to && multiple > 1 {
				break
			}
			v := multiple * math.Pow(10, exponent)
			y := up.place(v)
			fmt.Fprintf(b, `<path class="grid" d="M%.1f %.1fH%.1f"/>`, xLeft, y, xRight)
			if multiple == 1 || labelAll {
				fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="end">%s</text>`, xLeft-6, y+4, Short(v))
			}
			b.WriteByte('\n')
		}
	}

	fmt.Fprintf(b, `<path class="axis" d="M%.1f %.1fV%.1fH%.1f"/>`+"\n", xLeft, up.end, up.at, xRight)
	last := math.Inf(-1)
	for _, v := range xs {
		at := across.place(v)
		fmt.Fprintf(b, `<path class="axis" d="M%.1f %.1fv4"/>`, at, up.at)
		if at-last >= 24 { // otherwise the labels would overlap
			fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle">%s</text>`, at, up.at+18, Short(v))
			last = at
		}
		b.WriteByte('\n')
	}
}

// class returns the CSS classes of the series' line.
func (s *Series) class() string {
	c := fmt.Sprintf("line c%d", s.Colour%colours)
	if s.Dashed {
		c += " dash"
	}
	return c
}

// draw draws the line, which is broken where a point is missing, and the points.
func (s *Series) draw(b *bytes.Buffer, across, up axis) {
	order := make([]int, len(s.X))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(s.X[i], s.X[j]) })

	var path, points bytes.Buffer
	pen := "M" // the next command of the SVG path: M moves to a point, and L draws a line to it
	for _, i := range order {
		if !drawn(s.X[i], s.Y[i]) {
			pen = "M"
			continue
		}
		x, y := across.place(s.X[i]), up.place(s.Y[i])
		fmt.Fprintf(&path, "%s%.1f %.1f", pen, x, y)
		pen = "L"
		s.mark(&points, x, y)
		points.WriteByte('\n')
	}
	if path.Len() > 0 {
		fmt.Fprintf(b, `<path class="%s" d="%s"/>`+"\n%s", s.class(), &path, &points)
	}
}

// mark draws a point as a disc, a square or a triangle, so that series are distinguishable without colour.
func (s *Series) mark(b *bytes.Buffer, x, y float64) {
	switch c := s.Colour % colours; c {
	case 0:
		fmt.Fprintf(b, `<circle class="p0" cx="%.1f" cy="%.1f" r="3.5"/>`, x, y)
	case 1:
		fmt.Fprintf(b, `<rect class="p1" x="%.1f" y="%.1f" width="7" height="7"/>`, x-3.5, y-3.5)
	default:
		fmt.Fprintf(b, `<path class="p%d" d="M%.1f %.1fl4 7h-8z"/>`, c, x, y-4)
	}
}

// Short formats an axis label: 10000 becomes 10k, while 1024 stays as it is.
func Short(v float64) string {
	switch {
	case v >= 1e9:
		return trim(v/1e9) + "G"
	case v >= 1e6:
		return trim(v/1e6) + "M"
	case v >= 1e4:
		return trim(v/1e3) + "k"
	}
	return trim(v)
}

// trim formats a number with at most four significant digits.
func trim(v float64) string { return fmt.Sprintf("%.4g", v) }
