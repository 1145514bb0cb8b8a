package dotgen

import (
	"cmp"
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

// DrawCluster draws the nodes and their links, above a table that shows who owns and leads each company.
func DrawCluster(s picture.State) string {
	s = ordered(s)
	if len(s.Nodes) == 0 && len(s.Companies) == 0 {
		g := newGraph("cluster")
		note(g, "note", "no information about the cluster")
		return write(g, "nodes, companies and links")
	}

	nodes := bold(plural.Count(len(s.Nodes), "node") + plain(unhealthyText(s)))
	companies := plural.Count(len(shards(s)), "company")
	const legend = signLead + " leader, " + signOwns + " follower, " + signAway + " unreachable"
	title := titled(nodes+", "+companies+"; "+legend, s)
	if len(s.Nodes) > maxDrawn {
		// There are too many nodes to draw as a network, so the links become rows of the table.
		const withLinks = true
		matrix := drawMatrix(s, withLinks)
		return write(tableGraph("cluster", title, matrix), "nodes, companies and links")
	}

	// The table becomes the caption of the network, which shows the links itself.
	const withLinks = false
	caption := &table{}
	caption.open(`BORDER="0" CELLSPACING="4"`)
	rows := []string{
		networkLegend(s),
		tagged(`FONT POINT-SIZE="13"`, title),
		drawMatrix(s, withLinks).String(),
	}
	for _, content := range rows {
		caption.row(func() { caption.cell("", content) })
	}
	caption.close()
	return header("nodes, companies and links") + drawNetwork(s, caption.String())
}

// describeNode returns the lines of a node's tooltip.
func describeNode(n picture.Node) []string {
	lines := []string{nodeName(n.ID) + " " + stateWord(n.State)}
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
