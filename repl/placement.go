package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// addPlacement adds columns for the slots and moves of tables to their listing, which has one row for each. The columns appear
// only if some table has moved, or does not use all companies.
func (s *Shell) addPlacement(c *call, r *result, tables []message.Table) {
	d := s.directoryNow(c)
	if !slices.ContainsFunc(tables, func(t message.Table) bool { return t.Moves > 0 || d != nil && t.Companies < len(d.Companies) }) {
		return
	}
	r.columns = append(r.columns, "company:slots", "moving")
	for i := range tables {
		p := tables[i].Placement()
		shares, moving := make([]string, len(p.Companies)), ""
		for j, x := range p.Companies {
			shares[j] = fmt.Sprintf("%s:%d", x.Company, x.Slots)
		}
		if m := p.Moving; m != nil {
			moving = fmt.Sprintf("%s from %s to %s", count(m.Slots, "slot"), m.From, m.To)
		}
		r.rows[i] = append(r.rows[i], strings.Join(shares, " "), moving)
	}
}
