package dotgen

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/emicklei/dot"
)

// xdot fits the first drawing into its window. When it reloads the file, it keeps that zoom and the position of the top left
// corner. The graphs of the cluster, its elections and a trace are therefore drawn inside an invisible frame, whose size does not
// depend on what happens in the cluster. Text is wrapped or cut to stay inside.

// The size of the smallest frame, in points. It has the shape of the window that `graph` opens, in which a point is about a pixel.
const (
	frameWidth  = 1200
	frameHeight = 750
)

// area is a rectangle in points. As in Graphviz, y grows upward.
type area struct{ left, top, width, height float64 }

func (a area) center() point { return point{a.left + a.width/2, a.top - a.height/2} }

// addFrame adds the frame to a graph that has explicit positions.
func addFrame(g *dot.Graph, a area) {
	n := g.Node("frame")
	n.Attr("label", "")
	n.Attr("style", dot.Literal("invis"))
	n.Attr("fixedsize", dot.Literal("true"))
	n.Attr("pos", quote(a.center().String()))
	n.Attr("width", quote(fmt.Sprintf("%.3f", a.width/72)))
	n.Attr("height", quote(fmt.Sprintf("%.3f", a.height/72)))
}

// emptyFrame returns a graph that only says why there is nothing to draw yet.
func emptyFrame(name, title, why string) string {
	g := newGraph(name)
	n := box(g, "note", white, why)
	n.Attr("color", dot.Literal(white))
	n.Attr("width", quote(fmt.Sprintf("%.3f", frameWidth/72.0)))
	n.Attr("height", quote(fmt.Sprintf("%.3f", frameHeight/72.0)))
	return write(g, title)
}

// charsIn returns how many characters fit into a width. It is exact for a monospace font, and cautious for Helvetica.
func charsIn(width float64, fontSize int) int {
	const widthPerPoint = charWidth / drawingFontSize
	return max(int(width/(widthPerPoint*float64(fontSize))), 1)
}

// wrapInto breaks text at spaces into at most maxLines lines of at most the given number of characters. An ellipsis marks each cut.
func wrapInto(text string, letters, maxLines int) (lines []string) {
	for _, word := range strings.Fields(text) {
		last := len(lines) - 1
		if last < 0 {
			lines = append(lines, word)
			continue
		}

		joined := lines[last] + " " + word
		if utf8.RuneCountInString(joined) <= letters || len(lines) == maxLines {
			lines[last] = joined
		} else {
			lines = append(lines, word)
		}
	}
	for i := range lines {
		lines[i] = cut(lines[i], letters)
	}
	return lines
}
