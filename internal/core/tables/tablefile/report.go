package tablefile

import (
	"fmt"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// Reading is what was decided about a file. The values are spelled like those of the options with the same names.
type Reading struct {
	Format    string   `json:"format"`
	Delimiter string   `json:"delimiter,omitempty"`
	Quote     string   `json:"quote,omitempty"`
	Header    string   `json:"header,omitempty"`
	Decimal   string   `json:"decimal,omitempty"` // only if a number depended on it
	Key       []string `json:"key,omitempty"`
	Value     string   `json:"value,omitempty"`   // the column or member that holds the whole value
	Expires   string   `json:"expires,omitempty"` // the column or member that holds deadlines
}

func (r Reading) String() string {
	var all []string
	add := func(present bool, format string, args ...any) {
		if present {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	add(r.Format == JSONLines, "JSON Lines")
	add(r.Format == CSV, "CSV, delimiter %s, quote %s, header %s", Argument(r.Delimiter), r.Quote, r.Header)
	add(r.Decimal != "", "decimal %s", r.Decimal)
	add(r.Key != nil, "key %s", Argument(strings.Join(r.Key, ",")))
	add(r.Value != "", "whole value in %s", message.Quote(r.Value))
	add(r.Expires != "", "deadlines in %s", message.Quote(r.Expires))
	return strings.Join(all, ", ")
}

// Report accounts for everything in a file that did not become a row as it was written (TABLEFILE5).
type Report struct {
	Reading
	Skipped   uint64   // lines
	Converted uint64   // cells or members
	Notes     []string // one for each reason to skip or convert, and for each decision that may surprise
}

// tally counts events by their reason, and describes the first event of each.
type tally []tallied

// tallied is the count of one reason.
type tallied struct {
	reason, first string
	n             uint64
}

// add counts an event. It calls describe only for the first event of a reason.
func (t *tally) add(reason string, describe func() string) {
	for i := range *t {
		if (*t)[i].reason == reason {
			(*t)[i].n++
			return
		}
	}
	*t = append(*t, tallied{reason: reason, first: describe(), n: 1})
}

// notes returns the total, and a sentence for each reason, such as "skipped 2 lines (blank), first at line 4".
func (t tally) notes(verb, unit string) (total uint64, notes []string) {
	for _, x := range t {
		total += x.n
		if x.n == 1 {
			notes = append(notes, fmt.Sprintf("%s 1 %s (%s) at %s", verb, unit, x.reason, x.first))
		} else {
			notes = append(notes, fmt.Sprintf("%s %d %ss (%s), first at %s", verb, x.n, unit, x.reason, x.first))
		}
	}
	return total, notes
}

// counts collects the numbers of a Report during one pass.
type counts struct{ skipped, converted tally }

// skip counts a line that is not imported.
func (c *counts) skip(reason string, line int, text []byte) {
	c.skipped.add(reason, func() string {
		if csvtext.IsBlank(string(text)) {
			return Position(line, 0)
		}
		return Position(line, 0) + ": " + message.Quote(string(text))
	})
}

// report returns the Report of a pass. unit names what was converted: a cell or a member.
func (c *counts) report(reading Reading, unit string, notes []string) Report {
	r := Report{Reading: reading}
	var skipped, converted []string
	r.Skipped, skipped = c.skipped.notes("skipped", "line")
	r.Converted, converted = c.converted.notes("converted", unit)
	r.Notes = append(notes, skipped...)
	r.Notes = append(r.Notes, converted...)
	return r
}
