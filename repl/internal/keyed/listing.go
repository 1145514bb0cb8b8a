package keyed

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/tables/balance"
	"dmalloc/message"
	"dmalloc/repl"
)

// AddPlacement adds two columns to r, a listing with one row for each of tables: how many slots each company stores, and which
// slots are moving. The columns appear only if slots of some table have moved, or a table leaves out companies that are in use.
func AddPlacement(s *repl.Shell, c *repl.Call, r *repl.Result, tables []message.Table) {
	d := s.QuickDirectory(c) // nil if the node is slow to answer
	unusual := func(t message.Table) bool {
		if t.Moves > 0 {
			return true
		}
		// The table was created on the companies 1 to t.Companies-1, because that number includes company 0, the directory. The
		// cluster now uses the companies 1 to InUse.
		return d != nil && t.Companies <= balance.PolicyOf(d).InUse
	}
	if !slices.ContainsFunc(tables, unusual) {
		return
	}

	r.Columns = append(r.Columns, "company:slots", "moving")
	for i := range tables {
		p := tables[i].Placement()
		shares := make([]string, len(p.Companies))
		for j, x := range p.Companies {
			shares[j] = fmt.Sprintf("%s:%d", x.Company, x.Slots)
		}
		moving := ""
		if m := p.Moving; m != nil {
			moving = fmt.Sprintf("%s from %s to %s", plural.Count(m.Slots, "slot"), m.From, m.To)
		}
		r.Rows[i] = append(r.Rows[i], strings.Join(shares, " "), moving)
	}
}

// listedKeys is the default COUNT of a listing.
const listedKeys = 100

// FromAndCount parses FROM and COUNT, the third and fourth arguments of a listing.
func FromAndCount(c *repl.Call) (from string, limit int, err error) {
	limit = listedKeys
	if len(c.Args) > 2 {
		if c.Args[2].IsPattern() {
			return "", 0, c.NoPatterns(c.Args[2], "it lists keys in order starting at FROM, so omit the *")
		}
		from = c.Args[2].Text
	}
	if len(c.Args) > 3 {
		limit, err = repl.ParseCount(c.Args[3].Text)
	}
	return from, limit, err
}
