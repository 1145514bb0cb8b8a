package plot

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

// Bar is a ratio with its range. All three values must be positive and finite.
type Bar struct {
	Name, Detail     string // the two lines of its label
	Median, Min, Max float64
	Text             string // the median in words
}

const (
	barsWidth  = 860
	barsLeft   = 320 // the labels end, and the axis starts
	barsRight  = 720 // the axis ends, and the texts start
	barsTop    = 68
	barsBottom = 52
	barStep    = 38
	barHeight  = 16
)

// barStyle adds to style.
const barStyle = `.name { font-size: 13px; }
.detail { opacity: 0.75; }
.bar { opacity: 0.55; }
.range { stroke: #24292f; stroke-width: 1.5; fill: none; }
@media (prefers-color-scheme: dark) { .range { stroke: #e6edf3; } }
`

// Ratios draws one bar per ratio on a logarithmic axis. Bars start at 1, and point left or right. below and above name
// the two sides, and caption goes under the axis.
func Ratios(title, below, above, caption string, bars ...Bar) []byte {
	minRatio, maxRatio := 1/3.0, 3.0 // keeps both sides in the picture
	for _, bar := range bars {
		minRatio = min(minRatio, bar.Min)
		maxRatio = max(maxRatio, bar.Max)
	}
	const margin = 0.1 // of a decade
	across := axis{from: math.Log10(minRatio) - margin, to: math.Log10(maxRatio) + margin, at: barsLeft, end: barsRight}
	one := across.place(1)               // x of the ratio 1, where the bars start
	floor := barsTop + barStep*len(bars) // y of the axis

	var b bytes.Buffer
	begin(&b, title, barStyle, barsWidth, floor+barsBottom, 16)
	fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="end">← %s</text>`, one-8, barsTop-10, html.EscapeString(below))
	fmt.Fprintf(&b, `<text x="%.1f" y="%d">%s →</text>`+"\n", one+8, barsTop-10, html.EscapeString(above))

	// Draw a grid line at 1, and at 3, 10, 30 and so on to each side of it. tick draws the line at the ratio v, and labels it
	// with factor, so that 1/3 reads as 3× on the other side.
	tick := func(factor, v float64) {
		if x := across.place(v); x >= barsLeft && x <= barsRight {
			fmt.Fprintf(&b, `<path class="grid" d="M%.1f %dV%d"/><text x="%.1f" y="%d" text-anchor="middle">%s×</text>`+"\n",
				x, barsTop, floor, x, floor+16, Short(factor))
		}
	}
	tick(1, 1)
	for decade := 1.0; decade <= max(maxRatio, 1/minRatio); decade *= 10 {
		for _, factor := range []float64{3 * decade, 10 * decade} {
			tick(factor, factor)
			tick(factor, 1/factor)
		}
	}

	for i, bar := range bars {
		bar.draw(&b, across, barsTop+barStep*i+barStep/2)
	}
	fmt.Fprintf(&b, `<path class="axis" d="M%.1f %dV%dM%d %dH%d"/>`+"\n", one, barsTop-22, floor, barsLeft, floor, barsRight)
	fmt.Fprintf(&b, `<text class="detail" x="%d" y="%d" text-anchor="middle">%s</text>`+"\n",
		(barsLeft+barsRight)/2, floor+38, html.EscapeString(caption))
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// draw draws the bar, its range and its texts around the line y.
func (bar Bar) draw(b *bytes.Buffer, across axis, y int) {
	colour := 0
	if bar.Median < 1 {
		colour = 1
	}
	one, end := across.place(1), across.place(bar.Median)

	fmt.Fprintf(b, `<text class="name" x="16" y="%d">%s</text><text class="detail" x="16" y="%d">%s</text>`+"\n",
		y-2, html.EscapeString(bar.Name), y+12, html.EscapeString(bar.Detail))
	fmt.Fprintf(b, `<rect class="bar p%d" x="%.1f" y="%d" width="%.1f" height="%d"/>`,
		colour, min(one, end), y-barHeight/2, math.Abs(end-one), barHeight)
	fmt.Fprintf(b, `<path class="range" d="M%.1f %dv8m0 -4H%.1fm0 -4v8"/>`, across.place(bar.Min), y-4, across.place(bar.Max))
	fmt.Fprintf(b, `<text class="name" x="%d" y="%d" text-anchor="end">%s</text>`+"\n", barsWidth-16, y+4, html.EscapeString(bar.Text))
}
