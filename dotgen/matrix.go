package dotgen

import (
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
	maxColumns = 64 // nodes that have a column of their own; with more, each company names its owners
	maxLinked  = 24 // nodes whose links have a row
	maxLinks   = 24 // links that are named where nodes have no columns
	maxFaults  = 12 // faults that are named
)

// drawMatrix draws a row per company and a column per node, with a mark where the node owns the company. If withLinks is set, the
// links follow as further rows.
func drawMatrix(s picture.State, withLinks bool) *table {
	nodeStates := states(s)
	t := &table{}
	wide := len(s.Nodes) > maxColumns // too many nodes for a column each: one column lists each company's owners instead
	padding := 3
	if len(s.Nodes) > 32 && !wide {
		padding = 1 // narrower cells, so that this many columns fit
	}
	t.open(fmt.Sprintf(`BORDER="0" CELLBORDER="1" COLOR="%s" CELLSPACING="0" CELLPADDING="%d"`, lineGrey, padding))

	t.row(func() {
		if wide {
			t.cell(`BORDER="0"`, "")
			t.cell(`BORDER="0" ALIGN="LEFT"`, coloured(inkGrey, "nodes"))
		} else {
			t.cell(`BORDER="0" ALIGN="RIGHT"`, coloured(inkGrey, "node"))
			for _, n := range s.Nodes {
				t.head(n)
			}
		}
		t.cell(`BORDER="0" ALIGN="RIGHT"`, coloured(inkGrey, "term"))
		t.cell(`BORDER="0" ALIGN="RIGHT"`, coloured(inkGrey, "used"))
		t.cell(`BORDER="0" WIDTH="180"`, "")
	})

	for _, c := range s.Companies {
		t.row(func() {
			t.cell(attr("id", "company_"+c.ID.String())+`BORDER="0" ALIGN="RIGHT"`, companyName(c.ID))
			if wide {
				t.cell(`ALIGN="LEFT"`, coloured(inkOf(c.State), plain(ownersText(c, nodeStates))))
			} else {
				t.marks(c, s.Nodes, nodeStates)
			}
			t.cell(`BORDER="0" ALIGN="RIGHT"`, ifKnown(c, message.TermText(c.Term)))
			t.cell(`BORDER="0" ALIGN="RIGHT"`, used(c))
			t.cell(`BORDER="0" ALIGN="LEFT"`, problemText(c))
		})
	}

	if wide {
		t.linkList(s)
	} else if withLinks {
		t.links(s)
	}
	t.faults(s)
	t.close()
	return t
}

// head draws the header of a node's column.
func (t *table) head(n picture.Node) {
	fill := ""
	text := bold(n.ID.String())
	if n.State != alive {
		fill = ` BGCOLOR="` + fillRed + `"`
		if n.State != "dead" {
			fill = ` BGCOLOR="` + fillWarn + `"`
		}
		text += "<BR/>" + small(inkRed, plain(stateWord(n.State)))
	}
	about := strings.TrimSpace(strings.Join(describeNode(n), ", "))
	// Graphviz shows a cell's TITLE as a tooltip only if the cell is a link, hence the empty HREF here and elsewhere.
	t.cell(attr("id", "node_"+n.ID.String())+attr("TITLE", about)+`HREF="#" BORDER="0" WIDTH="20"`+fill, text)
}

// marks draws a company's cells, one per node.
func (t *table) marks(c picture.Company, nodes []picture.Node, nodeStates map[message.NodeID]string) {
	at := map[message.NodeID]picture.Owner{}
	for _, o := range c.Owners {
		at[o.Node] = o
	}
	for _, n := range nodes {
		o, owns := at[n.ID]
		if !owns {
			t.cell("", "")
			continue
		}

		fill := fillWarn
		text := votePrefix(c, o) + ownership(o, nodeStates)
		about := text
		switch o.Mark {
		case picture.Leads:
			fill = fillLead
			text = coloured("#ffffff", signLead)
			about = "leader"
		case picture.Away:
			fill = fillRed
			text = coloured(inkRed, signAway)
		case picture.Owns, "":
			fill = fillOwn
			text = signOwns
			about = "follower"
		default:
			text = small("#222222", plain(votePrefix(c, o)+sign(o.Mark)))
		}
		tooltip := companyName(c.ID) + " on " + nodeName(n.ID) + ": " + about
		t.cell(attr("TITLE", tooltip)+`HREF="#" BGCOLOR="`+fill+`"`, text)
	}
}

// sign returns a short label for a mark.
func sign(m picture.Mark) string {
	switch m {
	case picture.Asks:
		return "candidate"
	case picture.Grants:
		return "voted"
	case picture.Joins:
		return "joining"
	case picture.Leaves:
		return "leaving"
	case picture.Behind:
		return "lagging"
	}
	return string(m)
}

// used formats a company's usage and capacity. The directory, company 0, stores no allocations and has neither.
func used(c picture.Company) string {
	if c.ID == 0 {
		return ""
	}
	return plain("  " + ifKnown(c, short(c.Used)) + " of " + short(c.Capacity))
}

// problemText describes a company's problem, if it has one.
func problemText(c picture.Company) string {
	if c.Why != "" {
		return coloured(inkOf(c.State), plain(c.Why))
	}
	var away, voters int
	for _, o := range c.Owners {
		if !c.IsVoter(o) {
			continue
		}
		voters++
		if o.Mark == picture.Away {
			away++
		}
	}

	switch {
	case c.State == health.Unavailable:
		return coloured(inkRed, "unavailable")
	case c.Leader == nil:
		return coloured(inkRed, "no leader")
	case away > 0:
		return coloured(inkOrange, fmt.Sprintf("%d of %d owners", voters-away, voters))
	}
	return ""
}

// links draws a row for each node that has links to show: all links of a custom topology, or the impaired links of a full mesh.
// It shares the node columns.
func (t *table) links(s picture.State) {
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
			t.remark(s, fmt.Sprintf("and the links of %s", plural.Count(len(rows)-maxLinked, "more node")))
			return
		}
		t.row(func() {
			t.cell(`BORDER="0" ALIGN="RIGHT"`, coloured(inkGrey, "links of "+nodeName(from.ID)))
			for _, to := range s.Nodes {
				l, ok := at[[2]message.NodeID{from.ID, to.ID}]
				fill := fillPale
				text := ""
				about := linkText(l)
				switch {
				case !ok:
					t.cell("", "")
					continue
				case l.Cut:
					fill = fillRed
					text = coloured(inkRed, signAway)
				case l.Loss > 0:
					percent := strconv.FormatFloat(l.Loss*100, 'f', 0, 64)
					fill = fillWarn
					text = small("#222222", plain(percent+"%"))
				case l.SlowUS > 0:
					ms := strconv.FormatFloat(float64(l.SlowUS)/1000, 'f', -1, 64)
					fill = fillWarn
					text = small("#222222", plain(ms+"ms"))
				default:
					text = signOwns
					about = "direct"
				}
				tooltip := fmt.Sprintf("%s to %s: %s", nodeName(from.ID), nodeName(to.ID), about)
				t.cell(attr("TITLE", tooltip)+`HREF="#" BGCOLOR="`+fill+`"`, text)
			}
		})
	}
}

// linkList lists the impaired links, for tables that have no node columns.
func (t *table) linkList(s picture.State) {
	links := slices.DeleteFunc(normalizeLinks(s.Links), func(l picture.Link) bool { return linkText(l) == "" })
	for i, l := range links {
		if i == maxLinks {
			t.remark(s, "and "+plural.Count(len(links)-i, "more link"))
			return
		}
		t.remark(s, fmt.Sprintf("link %s-%s: %s", l.A, l.B, linkText(l)))
	}
}

// faults lists the injected faults.
func (t *table) faults(s picture.State) {
	for i, f := range s.Faults {
		if i == maxFaults {
			t.remark(s, "and "+plural.Count(len(s.Faults)-i, "more fault"))
			return
		}
		t.remark(s, "injected fault: "+f.Fault)
	}
}

// remark adds a line of text below the table.
func (t *table) remark(s picture.State, text string) {
	// The text spans all columns: those of the nodes, or the single one of a wide table, and the four others.
	span := min(len(s.Nodes), maxColumns) + 4
	if len(s.Nodes) > maxColumns {
		span = 5
	}
	t.row(func() {
		t.cell(fmt.Sprintf(`BORDER="0" ALIGN="LEFT" COLSPAN="%d"`, span), coloured(inkGrey, plain(text)))
	})
}
