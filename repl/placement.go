package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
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
			moving = fmt.Sprintf("%s from %s to %s", format.Count(m.Slots, "slot"), m.From, m.To)
		}
		r.rows[i] = append(r.rows[i], strings.Join(shares, " "), moving)
	}
}

// listedKeys is how many keys `kv ls` lists where nothing is said.
const listedKeys = 100

// fromAndCount reads where a list begins and how long it is: the third word and the fourth.
func (c *call) fromAndCount() (from string, most int, err error) {
	most = listedKeys
	if len(c.args) > 2 {
		if c.args[2].isPattern() {
			return "", 0, c.noPatterns(c.args[2], "it lists keys in order starting at FROM, so omit the *")
		}
		from = c.args[2].text
	}
	if len(c.args) > 3 {
		most, err = parseCount(c.args[3].text)
	}
	return from, most, err
}
