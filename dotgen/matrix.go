package dotgen

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

const (
	maxSpelled = 5  // nodes whose columns are wide enough for words; with more, cells have signs that a legend explains
	maxColumns = 64 // nodes that have a column of their own; with more, each company names its owners
	maxLinked  = 24 // rows for links, where there is no network
	maxFaults  = 12 // faults that are named
)

// The widths of the columns and the heights of the rows, in points.
const (
	nameWidth       = 90
	spelledWidth    = 64 // of a node's column with words
	signWidth       = 22 // of a node's column with signs
	ownersWidth     = 420
	termWidth       = 44
	usedWidth       = 126
	minProblemWidth = 216 // the last column takes the remaining width
	headHeight      = 34
	minRowHeight    = 15
	maxRowHeight    = 54
)

// matrix is the table of the cluster graph. It has a row per company and a column per node, with a mark where the node owns the
// company. If there is no network, the links follow as further rows. No text is larger than its cell, which Graphviz would enlarge.
type matrix struct {
	table
	state    picture.State
	states   map[message.NodeID]string
	fontSize int
	legend   []string // explains the signs that have been drawn

	rowHeight    int
	problemWidth int
}

func newMatrix(s picture.State) *matrix {
	m := &matrix{
		state:    s,
		states:   states(s),
		fontSize: 13,
		legend:   []string{signLead + " leader", signOwns + " follower", signAway + " unreachable"},
	}
	if !hasNetwork(s) {
		m.fontSize = 11 // for rows of minRowHeight
	}
	return m
}

func (m *matrix) spelled() bool    { return len(m.state.Nodes) <= maxSpelled }
func (m *matrix) hasColumns() bool { return len(m.state.Nodes) <= maxColumns }

func (m *matrix) columnWidth() int {
	if m.spelled() {
		return spelledWidth
	}
	return signWidth
}

// maxRows returns the number of rows below the head if all links are faulty.
func (m *matrix) maxRows() int {
	if hasNetwork(m.state) {
		return max(len(m.state.Companies), 1)
	}
	return len(m.state.Companies) + maxLinked + 1
}

func (m *matrix) minWidth() float64 {
	nodes := ownersWidth
	if m.hasColumns() {
		nodes = len(m.state.Nodes) * m.columnWidth()
	}
	return float64(nameWidth + nodes + termWidth + usedWidth + minProblemWidth)
}

func (m *matrix) minHeight() float64 {
	return float64(headHeight + m.maxRows()*max(minRowHeight, m.fontSize+4))
}

// draw writes the table, which is as wide as the area and at most as high.
func (m *matrix) draw(a area) {
	m.problemWidth = minProblemWidth + int(a.width-m.minWidth())
	m.rowHeight = min((int(a.height)-headHeight)/m.maxRows(), maxRowHeight)

	m.open(`BORDER="0" CELLBORDER="1" COLOR="` + lineGrey + `" CELLSPACING="0" CELLPADDING="0"`)
	m.row(m.heads)
	for _, c := range m.state.Companies {
		m.row(func() { m.company(c) })
	}
	if !m.hasColumns() {
		m.linkList()
	} else if !hasNetwork(m.state) {
		m.links()
	}
	m.close()
}

// heads draws the first row, which sets the widths of the columns.
func (m *matrix) heads() {
	head := func(width int, align, text string) {
		m.cell(fmt.Sprintf(`BORDER="0" WIDTH="%d" HEIGHT="%d" ALIGN="%s"`, width, headHeight, align), coloured(inkGrey, text))
	}
	if m.hasColumns() {
		head(nameWidth, "LEFT", "node")
		for _, n := range m.state.Nodes {
			m.nodeHead(n)
		}
	} else {
		head(nameWidth, "LEFT", "")
		head(ownersWidth, "LEFT", "nodes")
	}
	head(termWidth, "CENTER", "term")
	head(usedWidth, "CENTER", "used")
	head(m.problemWidth, "LEFT", "")
}

// nodeHead draws the header of a node's column.
func (m *matrix) nodeHead(n picture.Node) {
	fill := ""
	text := bold(n.ID.String())
	if n.State != alive {
		fill = ` BGCOLOR="` + fillRed + `"`
		if n.State != "dead" {
			fill = ` BGCOLOR="` + fillWarn + `"`
		}
		text += "<BR/>" + coloured(inkRed, m.wordOrSign(stateWord(n.State)))
	}
	about := strings.TrimSpace(strings.Join(describeNode(n), ", "))
	width := strconv.Itoa(m.columnWidth())
	// The HREF is there for the tooltip, as in titled.
	m.cell(`id="node_`+n.ID.String()+`" TITLE="`+hint(about)+`" HREF="#" BORDER="0" WIDTH="`+width+`"`+fill, text)
}

// company draws the cells of a company's row.
func (m *matrix) company(c picture.Company) {
	height := strconv.Itoa(m.rowHeight)
	name := companyName(c.ID)
	if c.ID == 0 {
		name += " (0)" // the network and the verdict call it by its number
	}
	m.cell(`id="company_`+c.ID.String()+`" BORDER="0" ALIGN="LEFT" HEIGHT="`+height+`"`, name)
	if m.hasColumns() {
		m.marks(c)
	} else {
		owners := cut(ownersText(c, m.states), charsIn(ownersWidth, m.fontSize))
		m.cell(`ALIGN="LEFT"`, coloured(inkOf(c.State), plain(owners)))
	}
	m.cell(`BORDER="0"`, ifKnown(c, message.TermText(c.Term)))
	m.cell(`BORDER="0"`, used(c))
	m.cell(`BORDER="0" ALIGN="LEFT"`, m.problem(c))
}

// marks draws a company's cells, one per node.
func (m *matrix) marks(c picture.Company) {
	at := map[message.NodeID]picture.Owner{}
	for _, o := range c.Owners {
		at[o.Node] = o
	}
	for _, n := range m.state.Nodes {
		o, owns := at[n.ID]
		if !owns {
			m.cell("", "")
			continue
		}

		fill := fillWarn
		var text string
		about := votePrefix(c, o) + ownership(o, m.states)
		switch o.Mark {
		case picture.Leads:
			fill = fillLead
			text = coloured("#ffffff", signLead)
			about = "leader"
		case picture.Away:
			fill = fillRed
			text = coloured(inkRed, signAway)
		case picture.Damaged, picture.Disputed:
			fill = fillRed
			text = m.wordOrSign(about)
		case picture.Owns, "":
			fill = fillOwn
			text = signOwns
			about = "follower"
		default:
			text = m.wordOrSign(about)
		}
		title := companyName(c.ID) + " on " + nodeName(n.ID) + ": " + about
		m.cell(titled(title, fill), text)
	}
}

// signs stand for the states of nodes and owners in narrow columns.
var signs = map[string]string{
	"dead":          "†",
	"paused":        "P",
	"silent":        "S",
	"starting":      "↑",
	"candidate":     "C",
	"pre-candidate": "c",
	"voted":         "V",
	"pre-voted":     "v",
	"joining":       "+",
	"leaving":       "−",
	"catching up":   "»",
	"cut off":       "/",
	"damaged":       "!",
	"disputed":      "≠",
}

// glosses explain the words that do not explain themselves.
var glosses = map[string]string{
	"damaged":       "out of service until it is repaired",
	"disputed":      "differs from other owners",
	"joining":       "a new replica, without a vote yet",
	"pre-candidate": "asks whether it could win an election",
}

// explain adds an entry to the legend, once.
func (m *matrix) explain(entry string) {
	if !slices.Contains(m.legend, entry) {
		m.legend = append(m.legend, entry)
	}
}

// wordOrSign returns the content of a cell in a node's column: the word if such columns are wide, and otherwise its sign. It adds
// what needs an explanation to the legend.
func (m *matrix) wordOrSign(word string) string {
	if m.spelled() {
		if gloss := glosses[word]; gloss != "" {
			m.explain(word + ": " + gloss)
		}
		size := 11
		if len(word) > len("catching up") {
			size = 9
		}
		return tagged(fmt.Sprintf(`FONT POINT-SIZE="%d"`, size), plain(cut(word, len("pre-candidate"))))
	}

	sign := cmp.Or(signs[word], "?")
	m.explain(sign + " " + word)
	return sign
}

// used formats a company's usage and capacity. The directory, company 0, stores no allocations and has neither.
func used(c picture.Company) string {
	if c.ID == 0 {
		return ""
	}
	return plain(ifKnown(c, short(c.Used)) + " of " + short(c.Capacity))
}

// problem returns the cell that describes a company's problem. If the whole text does not fit, the advice at its end is omitted,
// because the verdict has it too.
func (m *matrix) problem(c picture.Company) string {
	size := m.fontSize - 1
	letters := charsIn(float64(m.problemWidth), size)
	maxLines := max(m.rowHeight/(size+3), 1)

	ink, text := problemText(c)
	if text == "" {
		return ""
	}
	if len(wrapInto(text, letters, maxLines+1)) > maxLines {
		text, _, _ = strings.Cut(text, "; ")
	}

	var content string
	for _, line := range inked(ink, wrapInto(text, letters, maxLines)) {
		content += line + `<BR ALIGN="LEFT"/>`
	}
	return tagged(fmt.Sprintf(`FONT POINT-SIZE="%d"`, size), content)
}

// problemText describes a company's problem, if it has one.
func problemText(c picture.Company) (ink, text string) {
	if c.Why != "" {
		return inkOf(c.State), c.Why
	}
	var away, voters int
	for _, o := range c.Owners {
		if !c.IsVoter(o) {
			continue
		}
		voters++
		if !o.Mark.Serves() {
			away++
		}
	}

	switch {
	case c.State == health.Unavailable:
		return inkRed, "unavailable"
	case c.Leader == nil:
		return inkRed, "no leader"
	case away > 0:
		return inkOrange, fmt.Sprintf("%d of %d owners", voters-away, voters)
	}
	return inkGrey, ""
}

// links draws a row for each node that has links to show: all links of a custom topology, or the impaired links of a full mesh.
// It shares the node columns.
func (m *matrix) links() {
	s := m.state
	at := map[[2]message.NodeID]picture.Link{}
	rows := map[message.NodeID]bool{}
	for _, l := range normalizeLinks(s.Links) {
		at[[2]message.NodeID{l.A, l.B}] = l
		at[[2]message.NodeID{l.B, l.A}] = l
		rows[l.A] = true
		rows[l.B] = true
	}

	left := maxLinked // rows that may still be drawn
	for _, from := range s.Nodes {
		if !rows[from.ID] {
			continue
		}
		left--
		if left < 0 {
			m.remark(fmt.Sprintf("and the links of %s", plural.Count(len(rows)-maxLinked, "more node")))
			return
		}
		m.row(func() {
			m.cell(`BORDER="0" ALIGN="LEFT"`, tagged(`FONT POINT-SIZE="10"`, coloured(inkGrey, "links of "+nodeName(from.ID))))
			for _, to := range s.Nodes {
				l, ok := at[[2]message.NodeID{from.ID, to.ID}]
				fill := fillPale
				text := ""
				about := linkText(l)
				switch {
				case !ok:
					m.cell("", "")
					continue
				case l.Cut:
					fill = fillRed
					text = coloured(inkRed, signAway)
				case l.Loss > 0:
					percent := strconv.FormatFloat(l.Loss*100, 'f', 0, 64)
					fill = fillWarn
					text = tiny(percent + "%")
				case l.SlowUS > 0:
					fill = fillWarn
					text = tiny(roundedDelay(l.SlowUS))
				default:
					text = signOwns
					about = "direct"
				}
				title := fmt.Sprintf("%s to %s: %s", nodeName(from.ID), nodeName(to.ID), about)
				m.cell(titled(title, fill), text)
			}
		})
	}
}

// tiny returns the content of a narrow cell for a figure of up to four characters.
func tiny(figure string) string { return tagged(`FONT POINT-SIZE="7"`, plain(figure)) }

// roundedDelay formats a delay in about four characters. The cell's tooltip has the exact value.
func roundedDelay(us int64) string {
	ms := (us + 999) / 1000
	if ms < 100 {
		return fmt.Sprintf("%dms", ms)
	}
	if ms < 10_000 {
		return fmt.Sprintf("%.1fs", float64(ms)/1000)
	}
	return fmt.Sprintf("%ds", ms/1000)
}

// linkList lists the impaired links, for tables that have no node columns.
func (m *matrix) linkList() {
	links := slices.DeleteFunc(normalizeLinks(m.state.Links), func(l picture.Link) bool { return linkText(l) == "" })
	for i, l := range links {
		if i == maxLinked {
			m.remark("and " + plural.Count(len(links)-i, "more link"))
			return
		}
		m.remark(fmt.Sprintf("link %s-%s: %s", l.A, l.B, linkText(l)))
	}
}

// remark adds a line of text below the table.
func (m *matrix) remark(text string) {
	// The text spans all columns: those of the nodes, or the single one of the owners, and the four others.
	span := 1 + 4
	if m.hasColumns() {
		span = len(m.state.Nodes) + 4
	}
	m.row(func() {
		m.cell(fmt.Sprintf(`BORDER="0" ALIGN="LEFT" COLSPAN="%d"`, span), coloured(inkGrey, plain(text)))
	})
}
