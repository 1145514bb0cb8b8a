package dotgen

import (
	"fmt"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// The header of the allocations graph, in points. Its height is constant, so that a fault does not move the heap.
const (
	titleFont     = 14
	titleHeight   = 20
	textFont      = 12 // of the rest of the header, and of the headings
	textHeight    = 16
	legendHeight  = 16
	verdictLines  = 3
	headerHeight  = titleHeight + 2*legendHeight + verdictLines*textHeight + lineGap
	swatchWidth   = 16
	headingHeight = 20 // of a section that is as wide as the sheet
)

// blank is a space that SVG does not drop at the start or the end of a text.
const blank = "&#160;"

// explanation is the second line of the legend.
const explanation = "Each bar has its own scale. Best fit: a new block takes the smallest hole in its company that fits. " +
	"Coalescing: a freed block merges with adjacent holes."

// heapTitle returns the graph's title: the totals of all companies, followed by what those totals leave out.
func heapTitle(sections []section) string {
	var allocations, bytes, tableBytes uint64
	var hidden uint64   // allocations that a company has reported, but that are in no map
	unseen, old := 0, 0 // companies of which nothing is known, and those whose map may be out of date
	for _, s := range sections {
		switch {
		case s.Map == nil && (s.company.Unknown || s.company.State == health.Unavailable):
			unseen++
		case s.Map == nil:
			hidden += s.company.Allocations
		default:
			allocations += s.Allocations
			bytes += s.Total().BlockBytes
			tableBytes += s.TableBytes
			if s.Old {
				old++
			}
		}
	}

	text := plural.Count(allocations, "allocation") + ", " + short(bytes)
	if allocations+hidden == 0 && unseen == 0 {
		text = "no allocations"
		if old > 0 {
			text = "no known allocations"
		}
	}
	if hidden > 0 {
		text += fmt.Sprintf(", and %d more that were not loaded", hidden)
	}
	if unseen > 0 {
		text += "; those of " + plural.Count(unseen, "company") + " are unknown"
	}
	if tableBytes > 0 {
		text += "; " + short(tableBytes) + " in tables and documents"
	}
	if old > 0 {
		text += "; " + plural.Count(old, "company") + " may be out of date"
	}
	return text
}

// header draws the title, the legend, the cluster's verdict and, in the lines that remain, the latest repair.
func (d *heapDrawing) header(sections []section, s picture.State) {
	title := heapTitle(sections)
	if len(s.Nodes) > 0 {
		title += "; " + plural.Count(len(s.Nodes), "node") + unhealthyText(s)
	}
	title = sized(titleFont, bold(plain(fit(title, lettersIn(sheetWidth, titleFont)))))

	letters := lettersIn(sheetWidth, textFont)
	lines := verdict(s, letters-2)
	if len(lines) > verdictLines {
		lines = lines[:verdictLines]
		lines[verdictLines-1] += " …"
	}
	repair := repairNote(s, letters-2, verdictLines-len(lines))

	d.line(0, headerHeight-lineGap)
	d.addTable(0, sheetWidth, fmt.Sprintf(`id="allocations",fontsize=%d`, textFont), func(t *table) {
		row := func(height int, content string) {
			attributes := fmt.Sprintf(`ALIGN="LEFT" WIDTH="%d" HEIGHT="%d"`, sheetWidth, height)
			t.row(func() { t.cell(attributes, content) })
		}
		row(titleHeight, title)
		t.nested(func() { drawLegend(t, legendOf(sections)) })
		row(legendHeight, coloured(inkGrey, explanation))
		for _, line := range lines {
			row(textHeight, bold(coloured(inkOf(s.State), plain(fit(line, letters)))))
		}
		for _, line := range inked(inkOrange, repair) {
			row(textHeight, line)
		}
		if missing := verdictLines - len(lines) - len(repair); missing > 0 {
			row(missing*textHeight, "")
		}
	})
}

// legendEntry explains a colour or a sign.
type legendEntry struct {
	swatch  string // the attributes of the cell that shows the colour
	sign    string
	meaning string
}

// legendOf explains the colours and signs that the sections use.
func legendOf(sections []section) []legendEntry {
	kinds := map[message.SegmentKind]bool{}
	fills := map[string]bool{}
	tiny := false
	for i := range sections {
		s := &sections[i]
		fills[headingFill(s.company.State)] = true
		for k := range s.ranges {
			kinds[s.ranges[k].Kind()] = true
		}
		for _, segment := range s.bar.Segments {
			kinds[segment.Kind] = true
			tiny = tiny || segment.Tiny
		}
	}

	var all []legendEntry
	colour := func(used bool, fill, border string, width int, meaning string) {
		if used {
			swatch := fmt.Sprintf(`BGCOLOR="%s" COLOR="%s" BORDER="%d"`, fill, border, width)
			all = append(all, legendEntry{swatch: swatch, meaning: meaning})
		}
	}
	colour(true, fillBlock, inkGrey, 1, "block")
	colour(true, white, inkGrey, 1, "hole")
	colour(true, fillPale, lineGrey, 1, "unused")
	colour(kinds[message.SegmentPart], fillSpan, inkGrey, 1, "spans companies")
	colour(kinds[message.SegmentTables], fillTable, inkGrey, 1, "tables")
	colour(kinds[message.SegmentReserved], fillReserved, inkGrey, 1, "reserved")
	colour(true, white, inkBlue, 3, "last change")
	if tiny {
		all = append(all, legendEntry{sign: signTiny, meaning: "too narrow to see"})
	}
	colour(fills[fillHealthy], fillHealthy, fillHealthy, 1, "healthy company")
	colour(fills[fillWarn], fillWarn, fillWarn, 1, "degraded")
	colour(fills[inkRed], fillRed, inkRed, 3, "unavailable")
	return append(all, legendEntry{sign: signLead, meaning: "leader"})
}

// drawLegend draws the cells of the legend's line.
func drawLegend(t *table, entries []legendEntry) {
	rest := sheetWidth
	for _, e := range entries {
		rest -= swatchWidth + widthOf(len(e.meaning)+1, textFont)
	}
	spacing := min(rest/len(entries), 16)

	for _, e := range entries {
		width := widthOf(len(e.meaning)+1, textFont) + spacing
		t.cell(strings.TrimSpace(fmt.Sprintf(`%s WIDTH="%d" HEIGHT="%d"`, e.swatch, swatchWidth, legendHeight)), e.sign)
		t.cell(fmt.Sprintf(`ALIGN="LEFT" WIDTH="%d"`, width), blank+e.meaning)
		rest -= spacing
	}
	t.cell(fmt.Sprintf(`WIDTH="%d"`, rest), "")
}

// headingFill returns the colour of the heading of a company in a state.
func headingFill(state health.State) string {
	switch state {
	case health.Healthy, "":
		return fillHealthy
	case health.Unavailable:
		return inkRed
	}
	return fillWarn
}

// headingHeightFor returns the height of the heading of a section. That of a narrow section has two lines.
func headingHeightFor(width int) int {
	if width < sheetWidth {
		return 2 * textHeight
	}
	return headingHeight
}

// heading draws a company's state and owners, and as many facts about its contents as fit. The tooltip has them all.
func (d *heapDrawing) heading(s *section, x, y, width int) {
	id := s.company.ID.String()
	fill := headingFill(s.company.State)
	name := "company " + id
	if s.company.Why == health.Held {
		name += ": held"
	} else if fill != fillHealthy {
		name += ": " + string(s.company.State)
	}
	ink := "black"
	if fill == inkRed {
		ink = white
	}
	owners := ownersText(s.company, d.nodeStates)
	facts := s.facts()
	everything := tooltip(name+"  "+owners, strings.Join(facts, "; "))

	letters := lettersIn(width, textFont) - 2 // without a blank at each end
	lines := []string{name, owners}
	if width == sheetWidth {
		lines = []string{fit(name+"  "+owners, letters/2)}
	}
	factsID := ""
	if len(s.ranges) == 0 {
		factsID = attr("id", "empty_"+id) // lets scripts find the companies that have no ranges
	}

	height := headingHeightFor(width)
	d.paint(rectangle(edge{left: float64(x), right: float64(x + width), y: float64(y)}, float64(height), fill, fill))
	attributes := fmt.Sprintf(`id="company_%s",fontsize=%d,fontcolor=%s,tooltip=%s`, id, textFont, ink, everything)
	d.addTable(x, width, attributes, func(t *table) {
		shown := 0 // of the facts
		for i, left := range lines {
			left = fit(left, letters)
			leftWidth := widthOf(lettersOf(left)+1, textFont)
			lastChance := i == len(lines)-1 && shown == 0
			right, taken := takeFacts(facts[shown:], letters-lettersOf(left)-2, lastChance)
			shown += taken

			content := blank + plain(left)
			if i == 0 {
				content = bold(content)
			}
			t.nested(func() {
				t.cell(fmt.Sprintf(`ALIGN="LEFT" WIDTH="%d" HEIGHT="%d"`, leftWidth, height/len(lines)), content)
				t.cell(fmt.Sprintf(`%sALIGN="RIGHT" WIDTH="%d"`, factsID, width-leftWidth), plain(right)+blank)
			})
			factsID = ""
		}
	})
}

// takeFacts joins the first facts that fit into a number of letters, and counts them. If the first does not fit, mayCut allows
// it to be shortened.
func takeFacts(facts []string, letters int, mayCut bool) (text string, taken int) {
	const shortestCut = 12
	for i, fact := range facts {
		longer := fact
		if i > 0 {
			longer = text + "; " + fact
		}
		if lettersOf(longer) <= letters {
			text = longer
			continue
		}
		if i == 0 && mayCut && letters >= shortestCut {
			return fit(fact, letters), 1
		}
		return text, i
	}
	return text, len(facts)
}

// facts describes a company's contents, the most important facts first.
func (s *section) facts() []string {
	switch {
	case s.Map == nil && s.company.Unknown:
		return []string{"unknown: no owner is reachable"}
	case s.Map == nil:
		allocations := plural.Count(s.company.Allocations, "allocation")
		return []string{"contents not loaded", "last reported: " + allocations + ", " + short(s.company.Used) + " used"}
	}

	facts := make([]string, 0, 6)
	if s.Old {
		facts = append(facts, "may be out of date")
	}
	if len(s.Ranges) > 0 {
		facts = append(facts, "bar of "+short(s.bar.Length))
	}

	switch empty := len(s.Ranges) == 0 && s.TableBytes == 0; {
	case empty && s.Old:
		facts = append(facts, "no known blocks")
	case empty:
		facts = append(facts, "empty")
	}
	if total := s.Total(); total.Blocks+total.Holes > 0 {
		facts = append(facts, plural.Count(total.Blocks, "block")+", "+plural.Count(total.Holes, "hole"))
	}
	if s.TableBytes > 0 {
		facts = append(facts, short(s.TableBytes)+" in tables")
	}
	if s.Last.Operation != "" && !s.Superseded { // as for the blue border
		facts = append(facts, "last: "+s.lastChangeText())
	}
	return append(facts, "largest free range "+short(s.LargestFree))
}

// lastChangeText describes the company's last change. It refers to the place as the boxes do: by its address only if they show
// addresses, and otherwise by its name, if it has one.
func (s *section) lastChangeText() string {
	last := s.Last
	switch {
	case last.Address == 0:
		return "a key changed"
	case s.detail == fullDetail:
		return last.Operation + " " + last.Address.String()
	}

	for i := range s.ranges {
		if r := &s.ranges[i]; r.Contains(last.Address) && r.Name != "" {
			return last.Operation + " " + fit(r.Name, maxLabelLetters)
		}
	}
	return last.Operation
}
