package csvtext

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
)

// candidate is a way to read a file: a dialect, and the row at which the table begins.
type candidate struct {
	sample
	at     int
	others []int // rows above that may be the header instead
	titled bool  // a line of one cell is directly above, and would fit a table of one column
	fit    Fit
}

// Fit is how well a candidate explains the rows of the sample.
type Fit int

// The fits, from the worst.
const (
	Unrelated Fit = iota // not even its first row
	Broken               // some row has too many cells, a single cell, or invalid quotes
	Loose                // some row is short, or has a quote inside an unquoted cell
	Exact
)

func (c candidate) first() sampledRow { return c.rows[c.at] }

// newCandidate skips the comments and titles of a sample. It returns false if nothing remains.
func newCandidate(s sample, o Options) (c candidate, ok bool) {
	if c.sample = s; len(s.rows) == 0 {
		return c, false
	}
	if o.HeaderLine() == 0 && !s.isExport(0) {
		c.skipComments()
		c.skipTitles(o)
	}
	if c.first().err != nil {
		return c, true
	}
	width := len(c.header(c.at, o).Names)
	c.fit = Exact
	if c.first().bare {
		c.fit = Loose
	}
	for i, r := range c.below(c.at) {
		switch {
		case r.err != nil || len(r.cells) > width || r.width == 1 && len(c.first().cells) > 1:
			if c.fit = min(c.fit, Broken); i == 0 {
				c.fit = Unrelated
			}
		case r.bare || r.width < len(c.first().cells):
			c.fit = min(c.fit, Loose)
		}
	}
	return c, true
}

// skipComments moves past the lines that begin with #, unless they may be the header or rows.
func (c *candidate) skipComments() {
	next := slices.IndexFunc(c.rows, func(r sampledRow) bool { return !r.hash })
	if next < 0 {
		c.at = max(slices.IndexFunc(c.rows, func(r sampledRow) bool { return !r.isComment() }), 0)
		return
	}
	width := c.rows[next].width
	if c.at = next; next == 0 || c.rows[next-1].width != width || c.judge(next) == likeHeader {
		return
	}
	for c.at > 0 && c.rows[c.at-1].width == width && !SpacedHash.MatchString(c.rows[c.at-1].text) {
		c.at--
	}
	if width > 1 && (c.at == next || c.at == next-1 && c.judge(c.at) != likeHeader) {
		c.others = []int{next - 1, next}
	}
}

// skipTitles moves to the first row of several cells, and then to a wider row that follows a gap or looks like a header.
func (c *candidate) skipTitles(o Options) {
	from := c.at
	isTitle := func(r sampledRow) bool { // a spreadsheet pads it with empty cells; ",x" is the header of a pandas Series
		return r.width <= 1 || r.isComment() || o.Header != None && filled(r.cells) == 1 && (r.cells[0] != "" || r.width > 2)
	}
	if i := slices.IndexFunc(c.rows[from:min(len(c.rows), from+MaxTitleRows)], func(r sampledRow) bool { return !isTitle(r) }); i > 0 {
		c.at += i
	}
	for i, widest := c.at+1, len(c.first().cells); i < min(len(c.rows), from+MaxTitleRows) && o.Header != None; i++ {
		if n := len(c.rows[i].cells); n > widest && !c.rows[i].hash {
			if widest = n; c.rows[i].gap && i <= c.at+3 && n > c.first().width || c.judge(i) == likeHeader && (c.rows[i].gap || i <= c.at+3) {
				if !c.rows[i].gap && n <= c.first().width { // it has a cell for every column
					c.others = append(c.others, c.at)
				}
				c.at = i
			}
		}
	}
	if c.at == from || c.judge(c.at) == likeHeader {
		return
	}
	// Without that evidence, only a single cell is certainly not a header or a row.
	c.titled = !c.first().gap && c.rows[c.at-1].width == 1
	for i := from; i < c.at; i++ {
		if r := c.rows[i]; !r.hash && r.width != 1 && (filled(r.cells) != 1 || !c.first().gap) {
			c.others = append(c.others, i)
			break
		}
	}
}

func filled(cells []string) (n int) {
	for _, c := range cells {
		if !IsBlank(c) {
			n++
		}
	}
	return n
}

// chooseDelimiter returns the only plausible candidate. If none explains the sample, it returns the likeliest, so that reading the
// file reports the line that does not fit.
func (in Start) chooseDelimiter(o Options) (c candidate, err error) {
	var all []candidate // one for each delimiter
	for _, s := range in.samples(o) {
		switch c, ok := newCandidate(s, o); {
		case !ok:
		case len(all) == 0 || all[len(all)-1].Delimiter != c.Delimiter:
			all = append(all, c)
		case c.fit > all[len(all)-1].fit && !all[len(all)-1].first().quoted:
			all[len(all)-1] = c
		}
	}
	if len(all) == 0 && !in.Whole && o.Delimiter == "" {
		return c, invalid(`no row ends in the first %s of the file, so its delimiter is unknown; set the option "delimiter"`, message.SizeText(uint64(len(in.Text))))
	}
	if len(all) == 0 || o.HeaderLine() > 0 && all[0].first().line != o.HeaderLine() {
		return c, invalid("line %d: the file has no header there, or the header is too far from its beginning; add a line that names the columns", max(o.HeaderLine(), 1))
	}
	if len(all) == 1 || all[0].isExport(0) && all[0].fit > Broken {
		return all[0], nil
	}
	rivals := plausible(all)
	switch {
	case len(rivals) == 0:
		return all[0], in.checkSingleColumn(all[0], o)
	case len(rivals) > 1 && rivals[0].fit > Broken:
		q := &Doubt{Problem: fmt.Sprintf("line %d: more than one delimiter fits %s and the lines below it", rivals[0].first().line, message.Quote(rivals[0].first().text)), Option: "delimiter"}
		for _, c := range rivals {
			q.Choices = append(q.Choices, c.choice())
		}
		return c, q
	}
	if c = rivals[0]; c.titled && c.Delimiter != '\t' { // text often contains the other delimiters
		q := &Doubt{Problem: fmt.Sprintf("line %d: %s may be a title, or part of a file with one column", c.rows[c.at-1].line, message.Quote(c.rows[c.at-1].text)), Option: "delimiter"}
		q.Choices = []Choice{{"tab", "one column"}, c.choice()}
		return c, q
	}
	return c, nil
}

func (c candidate) choice() Choice {
	return Choice{DelimiterName(c.Delimiter), fmt.Sprintf("%d columns, beginning with %s", c.first().width, message.Quote(c.first().cells[0]))}
}

// plausible returns the candidates with several columns that no other one excludes. A candidate excludes those that would skip its
// first lines, and those that begin with it and fit worse. A tab in every line excludes all other delimiters.
func plausible(all []candidate) []candidate {
	all = slices.DeleteFunc(slices.Clone(all), func(c candidate) bool {
		// Some lines of a single column may contain a delimiter by chance.
		byChance := c.titled && (c.at == len(c.rows)-1 || c.fit < Loose && c.Delimiter != '\t') && (c.Delimiter != ',' || c.at == len(c.rows)-1)
		return c.first().width < 2 || byChance
	})
	excludes := func(a, b candidate) bool {
		switch x, y := a.first().line, b.first().line; {
		case x < y:
			return a.fit > Broken || b.fit < Loose || b.judge(b.at) != likeHeader && (a.fit == Broken || b.titled)
		case x > y:
			return b.fit < Loose && a.fit > Broken && (a.judge(a.at) == likeHeader || b.fit == Unrelated && !a.titled)
		}
		return a.fit > b.fit || a.Delimiter == '\t' && b.Delimiter != '\t' && a.fit == b.fit
	}
	rest := slices.DeleteFunc(slices.Clone(all), func(b candidate) bool {
		return slices.ContainsFunc(all, func(a candidate) bool { return excludes(a, b) })
	})
	if len(rest) == 0 {
		return all
	}
	return rest
}

// checkSingleColumn asks about a file in which only spaces can be delimiters, if they separate columns of numbers.
func (in Start) checkSingleColumn(c candidate, o Options) error {
	o.Delimiter = " "
	spaced, ok := newCandidate(in.samples(o)[0], o)
	if !ok || spaced.fit < Exact || spaced.first().width < 2 || spaced.first().line != c.first().line {
		return nil
	}
	rows := spaced.below(spaced.at)
	for i := range spaced.first().width {
		if len(rows) > 0 && !slices.ContainsFunc(rows, func(r sampledRow) bool { return i >= len(r.cells) || !IsNumeric(r.cells[i]) }) {
			return &Doubt{Problem: fmt.Sprintf("line %d: spaces may separate the cells of %s", c.first().line, message.Quote(c.first().text)),
				Option: "delimiter", Choices: []Choice{spaced.choice(), {"comma", "one column"}}}
		}
	}
	return nil
}

// identifierRow is a line that nobody would write as a title.
var identifierRow = regexp.MustCompile(`^[\pL\pN_.,;|\t"-]+$`)

// Guess finds the header of a file without the help of a table.
func (in Start) Guess(o Options) (h Header, err error) {
	c, err := in.chooseDelimiter(o)
	if err != nil {
		return h, err
	}
	if err := c.first().err; err != nil {
		return h, ExplainQuotes(err, c.Quoting)
	}
	if h = c.header(c.at, o); h.Export || o.HeaderLine() > 0 {
		return h, nil
	}
	if c.isPreamble() && o.Comment == "" {
		return h, &Doubt{Problem: fmt.Sprintf("line %d: %s has %d cells, but the rows below it have %d, so it may be a title", c.first().line, message.Quote(c.first().text), c.first().width, c.rows[c.at+1].width),
			Option: "comment", Choices: []Choice{{Printable(c.first().text), "skipping that line"}}}
	}
	if o.Header == None {
		return h, nil
	}
	names := c.sample
	if len(h.Names) > c.first().width { // compare each name with its own column
		names.rows = slices.Clone(c.rows)
		names.rows[c.at].cells = h.Names
	}
	judged := names.judge(c.at)
	if h.Assumed = judged == undecided && (c.at+1 < len(c.rows) || !in.Whole); judged == likeData {
		q := c.headerDoubt("looks like data, not like a header", slices.Concat(c.others, []int{c.at}))
		if c.titled && c.isShort(c.at-1) {
			q = c.headerDoubt("looks like data, not like a header", []int{c.at - 1, c.at})
		} else if c.others == nil { // which makes none the likeliest
			slices.Reverse(q.Choices)
		}
		return h, q
	}
	next := c.at + 1
	if next < len(c.rows) && c.isShort(c.at) && len(h.Names) == c.first().width {
		return h, c.headerDoubt("has one cell fewer than the rows, so it may be a header above row names, or a title", []int{c.at, next})
	}
	gap := next + slices.IndexFunc(c.rows[next:], func(r sampledRow) bool { return r.gap })
	for _, i := range []int{next, gap} {
		if i > c.at && i < len(c.rows) && (c.rows[i].gap || !identifierRow.MatchString(c.first().text)) &&
			!c.rows[i].hash && !slices.Equal(c.rows[i].cells, c.first().cells) && c.judge(i) == likeHeader {
			c.others = append(c.others, i)
		}
	}
	if c.others != nil {
		return h, c.headerDoubt("is not the only line that may be the header", append(c.others, c.at))
	}
	var above []string
	for _, r := range c.rows[:c.at] {
		if !r.hash {
			above = append(above, r.cells...)
		}
	}
	if filled(above) > maxTitleCells {
		return h, &Doubt{Problem: fmt.Sprintf("line %d: %s may begin titles, or another table, which needs a file of its own", c.rows[0].line, message.Quote(c.rows[0].text)),
			Option: "header", Choices: []Choice{{strconv.Itoa(h.Line), "skipping all lines above " + message.Quote(c.first().text)}}}
	}
	return h, nil
}

// isPreamble reports whether the first row is too short to be a header or a row, and the option Comment can skip it alone.
func (c candidate) isPreamble() bool {
	rows, prefix := c.below(c.at), Printable(c.first().text)
	return len(rows) > 1 && len(rows[0].cells) > c.first().width+1 &&
		!slices.ContainsFunc(rows, func(r sampledRow) bool { return r.width != rows[0].width || strings.HasPrefix(r.text, prefix) })
}

// headerDoubt offers some rows as the header, and last none.
func (c candidate) headerDoubt(problem string, rows []int) *Doubt {
	q := &Doubt{Problem: fmt.Sprintf("line %d: %s %s", c.first().line, message.Quote(c.first().text), problem), Option: "header"}
	slices.Sort(rows)
	for _, i := range slices.Compact(rows) {
		meaning := "that line as the header"
		if i != c.at {
			meaning = "the header " + message.Quote(c.rows[i].text)
		}
		q.Choices = append(q.Choices, Choice{strconv.Itoa(c.rows[i].line), meaning})
	}
	q.Choices = append(q.Choices, Choice{None, "a file without a header"})
	return q
}

// Headers calls f with each row that may be the header, from the top, until f returns false. doubt is not nil if the row would make
// a title of a line that looks like a row.
func (in Start) Headers(o Options, f func(h Header, doubt error) bool) {
	var all []candidate
	for _, s := range in.samples(o) {
		for at, row := range s.rows[:min(len(s.rows), MaxTitleRows)] {
			if row.err == nil && (o.Header == "" || row.line == o.HeaderLine()) {
				all = append(all, candidate{sample: s, at: at})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return a.first().line - b.first().line })
	for _, c := range all {
		var doubt error
		if c.at > 0 && !c.first().gap && !c.rows[c.at-1].hash && len(c.rows[c.at-1].cells) == len(c.first().cells) && o.Header == "" {
			doubt = c.headerDoubt("names the table's columns, but the line above it looks like a row", []int{c.at})
		}
		if !f(c.header(c.at, o), doubt) {
			return
		}
	}
}
