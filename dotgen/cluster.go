package dotgen

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// States of a node, as picture.Node.State has them.
const (
	alive   = "alive"
	unknown = "unknown"
)

// The cluster graph has a heading, a body with the network and the table side by side, and a footer. Sizes are in points.
const (
	clusterMargin = 14
	textSize      = 14                                // of the heading and the footer
	textPitch     = 18                                // from one of their lines to the next
	verdictHeight = (1 + maxVerdictLines) * textPitch // of the heading
	legendLines   = 2
	faultLines    = 3
	footerHeight  = (legendLines + faultLines) * textPitch
)

// DrawCluster draws the nodes and their links, beside a table that shows who owns and leads each company. The size of the drawing
// depends only on the numbers of nodes and companies, so a fault neither moves nor enlarges it.
func DrawCluster(s picture.State) string {
	const title = "nodes, companies and links"
	s = ordered(s)
	if len(s.Nodes) == 0 && len(s.Companies) == 0 {
		return emptyFrame("cluster", title, "no information about the cluster")
	}

	m := newMatrix(s)
	at := layOutCluster(len(s.Nodes), m)
	m.draw(at.table)
	letters := min(charsIn(at.heading.width, textSize), maxLine)

	var b strings.Builder
	b.WriteString(header(title))
	b.WriteString("digraph cluster {\n\tlayout=nop2; splines=false; outputorder=edgesfirst; pad=0;\n")
	b.WriteString("\tnode [shape=plain, fontname=Helvetica];\n")
	writePanel(&b, "frame", at.frame, nil)
	writePanel(&b, "heading", at.heading, clusterHeading(s, letters))
	writePanel(&b, "footer", at.footer, slices.Concat(wrapLegend(s, m, letters), faultList(s, letters)))
	fmt.Fprintf(&b, "\tcluster [id=\"cluster\", fontsize=%d, pos=\"%s\", label=<%s>];\n", m.fontSize, at.table.center(), m.String())
	if hasNetwork(s) {
		writeNetwork(&b, s)
	}
	b.WriteString("}\n")
	return b.String()
}

// hasNetwork reports whether the nodes are few enough to be drawn as a network. If not, their links are rows of the table.
func hasNetwork(s picture.State) bool { return len(s.Nodes) <= maxDrawn }

// clusterLayout has the places of the parts of the cluster graph. The center of the network is the origin.
type clusterLayout struct{ frame, heading, table, footer area }

func layOutCluster(nodes int, m *matrix) clusterLayout {
	var network, networkColumn float64 // its diameter, and that with the space up to the table
	if hasNetwork(m.state) {
		network = 2 * (networkRadius(nodes) + nodeRadius)
		networkColumn = network + clusterMargin
	}

	// The frame is as wide as its contents need, and then as high as the window allows.
	width := max(frameWidth, networkColumn+m.minWidth()+2*clusterMargin)
	const outsideBody = verdictHeight + footerHeight + 2*clusterMargin
	body := max(width*frameHeight/frameWidth-outsideBody, network, m.minHeight())

	left := -network / 2
	inner := width - 2*clusterMargin
	top := body/2 + verdictHeight
	return clusterLayout{
		frame:   area{left - clusterMargin, top + clusterMargin, width, body + outsideBody},
		heading: area{left, top, inner, verdictHeight},
		table:   area{left + networkColumn, body / 2, inner - networkColumn, body},
		footer:  area{left, -body / 2, inner, footerHeight},
	}
}

// writePanel writes a graph node that fills an area, with lines of escaped text in its top left corner.
func writePanel(b *strings.Builder, id string, a area, lines []string) {
	t := &table{}
	t.open(`BORDER="0" CELLPADDING="0" CELLSPACING="0"`)
	for _, line := range lines {
		t.row(func() { t.cell(fmt.Sprintf(`HEIGHT="%d" ALIGN="LEFT"`, textPitch), line) })
	}
	rest := max(int(a.height)-len(lines)*textPitch, 1)
	t.row(func() { t.cell(fmt.Sprintf(`WIDTH="%.0f" HEIGHT="%d"`, a.width, rest), "") })
	t.close()
	fmt.Fprintf(b, "\t%s [id=\"%[1]s\", fontsize=%d, pos=\"%s\", label=<%s>];\n", id, textSize, a.center(), t.String())
}

// inked escapes lines for a cell, and gives them a colour.
func inked(colour string, lines []string) (escaped []string) {
	for _, line := range lines {
		escaped = append(escaped, coloured(colour, plain(line)))
	}
	return escaped
}

// clusterHeading returns the counts of nodes and companies, the verdict and, in the lines that remain, the latest repair.
func clusterHeading(s picture.State, letters int) []string {
	counts := plural.Count(len(s.Nodes), "node") + unhealthyText(s) + "; " + plural.Count(len(shards(s)), "company")
	lines := verdict(s, letters)
	repair := repairNote(s, letters, maxVerdictLines-len(lines))
	return slices.Concat([]string{bold(plain(counts))}, inked(inkOf(s.State), lines), inked(inkOrange, repair))
}

// wrapLegend explains the signs in a table that has been drawn, and the lines of the network.
func wrapLegend(s picture.State, m *matrix, letters int) []string {
	entries := slices.Concat(m.legend, networkLegend(s))
	return inked(inkGrey, wrapInto(strings.Join(entries, "; "), letters, legendLines))
}

// faultList names as many of the injected faults as fit, and counts the others.
func faultList(s picture.State, letters int) []string {
	if len(s.Faults) == 0 {
		return nil
	}
	var names []string
	for _, f := range s.Faults[:min(len(s.Faults), maxFaults)] {
		names = append(names, cut(f.Fault, letters))
	}

	for {
		text := plural.Noun(len(s.Faults), "injected fault") + ": " + strings.Join(names, "; ")
		if omitted := len(s.Faults) - len(names); omitted > 0 {
			text += "; and " + plural.Count(omitted, "more fault")
		}
		lines := wrapInto(text, letters, faultLines+1)
		if len(lines) <= faultLines { // one name always fits
			return inked(inkOrange, lines)
		}
		names = names[:len(names)-1]
	}
}

// describeNode returns the lines of a node's tooltip.
func describeNode(n picture.Node) []string {
	const mostLines = 5
	lines := make([]string, 0, mostLines)
	lines = append(lines, nodeName(n.ID)+" "+stateWord(n.State))
	if n.CatchingUp {
		lines[0] += ", catching up"
	}
	if n.Host != "" {
		lines = append(lines, n.Host)
	}
	if n.Zone != "" {
		lines = append(lines, "zone "+n.Zone)
	}
	if n.Address != "" {
		lines = append(lines, n.Address)
	}
	if len(n.Leads) > 0 {
		lines = append(lines, "leads "+list(n.Leads))
	}
	return lines
}

// linkText describes a link's cut, delay or loss. It returns "" for a normal link.
func linkText(l picture.Link) string {
	if l.Cut {
		return "cut"
	}
	words := []string{}
	if l.SlowUS != 0 {
		words = append(words, strconv.FormatFloat(float64(l.SlowUS)/1000, 'f', -1, 64)+" ms")
	}
	if l.Loss > 0 {
		words = append(words, strconv.FormatFloat(l.Loss*100, 'f', -1, 64)+"% loss")
	}
	return strings.Join(words, ", ")
}

// normalizeLinks orders the ends of each link, sorts the links, and drops duplicates and self-links.
func normalizeLinks(all []picture.Link) []picture.Link {
	var out []picture.Link
	for _, l := range all {
		if l.A > l.B {
			l.A, l.B = l.B, l.A
		}
		if l.A != l.B {
			out = append(out, l)
		}
	}
	return uniqueFunc(out, func(a, b picture.Link) int {
		return cmp.Or(
			cmp.Compare(a.A, b.A),
			cmp.Compare(a.B, b.B),
			strings.Compare(linkText(a), linkText(b)),
		)
	})
}

func companyName(id message.CompanyID) string {
	if id == 0 {
		return "directory"
	}
	return "company " + id.String()
}
