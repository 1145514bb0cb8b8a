package csvtext

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
)

// This file guesses how a CSV file is laid out. Real files often have lines above the header:
//
//	# exported on Monday     a comment
//	Sales report             a title
//	                         a gap
//	city;price               the header, which is the table's first row
//	Oslo;1,50
//
// The delimiter and the first row depend on each other: with a comma as the delimiter, "city;price" would be one more title. So
// Guess takes three steps:
//
//  1. For each delimiter, newCandidate finds the first row (skipComments, skipTitles), and rates how well the rows below fit it.
//  2. chooseDelimiter compares those candidates in pairs (excludes), and expects one to remain.
//  3. Guess checks that the first row of the winner looks like a header, and that no other row does.
//
// The rules are heuristics. Where they leave two readings, the result is a Doubt, an error that asks the user to set an option.
// Step 1 only notes its doubts in the candidate (others, titled), because they matter only if that candidate wins.
//
// The rules use these properties of a sampled row (sample.go):
//
//	width   the number of its cells; len(cells) is less if the last ones are blank
//	hash    it begins with #, so it may be a comment
//	gap     a blank line precedes it
//	bare    an unquoted cell contains a quote
//	quoted  its first cell is quoted
//
// They also use these methods of a sample:
//
//	below(i)     the rows below row i
//	judge(i)     likeHeader, likeData or undecided, from a comparison of row i with those rows
//	isShort(i)   row i has one cell fewer than all of them, like the header that R writes above a column of row names
//	isExport(i)  row i looks like the header of one of dmalloc's own exports
//
// In Options, "" means that the user has not set an option. Header is otherwise None (the file has no header) or a line number.

// candidate is a way to read a file: a dialect, and the row at which the table begins.
type candidate struct {
	sample
	at     int   // the index in rows of the table's first row, which is usually the header; the skip methods advance it
	others []int // the indexes of other rows that may be the header instead; if there are any, Guess returns a Doubt
	titled bool  // skipTitles has skipped a line of one cell directly above, so the file may instead be a table of one column
	fit    Fit   // how well the rows below match the first row; set by newCandidate
}

// Fit is how well a candidate explains the rows of the sample.
type Fit int

// The fits, from the worst.
const (
	Unrelated Fit = iota // even the row directly below the first one is Broken
	Broken               // some row has too many cells, a single cell, or invalid quotes
	Loose                // some row is short, or has a quote inside an unquoted cell
	Exact                // every row matches
)

// first returns the first row of the table.
func (c candidate) first() sampledRow { return c.rows[c.at] }

// newCandidate skips the comments and titles of a sample, and rates the fit of the rest. It returns false if the sample is empty.
func newCandidate(s sample, o Options) (c candidate, ok bool) {
	c.sample = s
	if len(s.rows) == 0 {
		return c, false
	}
	// Skip nothing if the user has named the header's line, or if the file is one of dmalloc's exports.
	if o.HeaderLine() == 0 && !s.isExport(0) {
		c.skipComments()
		c.skipTitles(o)
	}
	if c.first().err != nil {
		return c, true // with the worst fit; if this candidate is chosen, Guess reports the error
	}

	// Rate how well the other rows match the first.
	width := len(c.header(c.at, o).Names) // the number of columns, which includes one of row names if there is one
	c.fit = Exact
	if c.first().bare {
		c.fit = Loose
	}
	for i, r := range c.below(c.at) {
		unsplit := r.width == 1 && len(c.first().cells) > 1 // the row does not contain the delimiter
		switch {
		case r.err != nil || len(r.cells) > width || unsplit:
			c.fit = min(c.fit, Broken)
			if i == 0 {
				c.fit = Unrelated
			}
		case r.bare || r.width < len(c.first().cells):
			c.fit = min(c.fit, Loose)
		}
	}
	return c, true
}

// skipComments moves past the lines that begin with #, unless they may be the header or rows. "# note" is a comment, but
// "#id,name" may be a header, and "#ff0000,red" may be a row.
func (c *candidate) skipComments() {
	next := slices.IndexFunc(c.rows, func(r sampledRow) bool { return !r.hash }) // the first row without a #
	if next < 0 {                                                                // every row begins with #
		firstNonComment := slices.IndexFunc(c.rows, func(r sampledRow) bool { return !r.isComment() })
		c.at = max(firstNonComment, 0)
		return
	}

	// The table begins at the first row without a #, unless that row is no header and the line above it is equally wide.
	c.at = next
	width := c.rows[next].width
	followsSameWidth := next > 0 && c.rows[next-1].width == width
	if !followsSameWidth || c.judge(next) == likeHeader {
		return
	}

	// Move back over the lines directly above that have as many cells as the table. Such a line belongs to the table, unless a
	// space follows its # as in "# note".
	for c.at > 0 && c.rows[c.at-1].width == width && !SpacedHash.MatchString(c.rows[c.at-1].text) {
		c.at--
	}
	if width <= 1 {
		return
	}

	// Record both readings if the last line with a # may be either a comment or the header. That is so if it was skipped although it
	// is as wide as the table, or if it is the only such line that was kept, and does not look like a header.
	allSkipped := c.at == next
	keptOneNonHeader := c.at == next-1 && c.judge(c.at) != likeHeader
	if allSkipped || keptOneNonHeader {
		c.others = []int{next - 1, next}
	}
}

// skipTitles moves past the titles above the table, in two steps. It moves to the first row that isTitle rejects, and then lets
// skipToWiderHeader skip titles that have several cells. If the result is in doubt, it sets c.titled or adds to c.others.
func (c *candidate) skipTitles(o Options) {
	from := c.at
	limit := min(len(c.rows), from+MaxTitleRows)
	if i := slices.IndexFunc(c.rows[from:limit], func(r sampledRow) bool { return !r.isTitle(o) }); i > 0 {
		c.at += i
	}
	if o.Header != None {
		c.skipToWiderHeader(limit)
	}
	if c.at == from || c.judge(c.at) == likeHeader {
		return
	}

	// The new first row does not look like a header, so a skipped row may be one. Note the first skipped row that has several cells,
	// unless it is a comment or a padded title.
	c.titled = !c.first().gap && c.rows[c.at-1].width == 1
	for i := from; i < c.at; i++ {
		r := c.rows[i]
		if r.hash || r.width == 1 {
			continue
		}
		paddedTitle := filled(r.cells) == 1 && c.first().gap // one cell, padded with empty ones, and set apart from the table
		if !paddedTitle {
			c.others = append(c.others, i)
			break
		}
	}
}

// isTitle reports whether a row is a comment, or has a single cell.
func (r sampledRow) isTitle(o Options) bool {
	if r.width <= 1 || r.isComment() {
		return true
	}
	// A spreadsheet pads a title with empty cells, so one filled cell among empty ones is a title too. There are two exceptions. In
	// a file without a header, such a row is taken for data. And ",x" is the header that pandas writes for a single column.
	if o.Header == None || filled(r.cells) != 1 {
		return false
	}
	return r.cells[0] != "" || r.width > 2
}

// skipToWiderHeader skips titles of several cells, such as "Report,2024" above a table of five columns. It examines each row
// before the index limit that has more cells than those above it. Such a row becomes the first row if it shows two of these
// signs:
//
//  1. A blank line precedes it.
//  2. It is within nearRows of the current first row.
//  3. It looks like a header.
//
// Signs 1 and 2 suffice only if the row is also wider than the current first row, counting the blank cells at that row's end.
func (c *candidate) skipToWiderHeader(limit int) {
	const nearRows = 3
	widest := len(c.first().cells)
	for i := c.at + 1; i < limit; i++ {
		row := c.rows[i]
		cells := len(row.cells)
		if cells <= widest || row.hash {
			continue
		}
		widest = cells

		near := i <= c.at+nearRows
		exceedsWidth := cells > c.first().width // which counts the blank cells at the end too
		setApart := row.gap && near && exceedsWidth
		beginsTable := setApart || (c.judge(i) == likeHeader && (row.gap || near))
		if !beginsTable {
			continue
		}
		if !row.gap && !exceedsWidth { // the current first row has a cell for every column, so it may be the header too
			c.others = append(c.others, c.at)
		}
		c.at = i
	}
}

// filled returns the number of cells that are not blank.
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
	all := in.candidates(o)
	if len(all) == 0 && !in.Whole && o.Delimiter == "" { // in.Whole means that in.Text is the whole file
		return c, invalid(`no row ends in the first %s of the file, so its delimiter is unknown; set the option "delimiter"`,
			message.SizeText(uint64(len(in.Text))))
	}
	if len(all) == 0 || (o.HeaderLine() > 0 && all[0].first().line != o.HeaderLine()) {
		return c, invalid("line %d: the file has no header there, or the header is too far from its beginning; "+
			"add a line that names the columns", max(o.HeaderLine(), 1))
	}
	// An export needs no comparison, unless its rows contradict it. The comma, which exports use, is the first candidate.
	if len(all) == 1 || (all[0].isExport(0) && all[0].fit > Broken) {
		return all[0], nil
	}

	rivals := plausible(all)
	switch {
	case len(rivals) == 0: // no delimiter gives several columns
		return all[0], in.checkSingleColumn(all[0], o)
	case len(rivals) > 1 && rivals[0].fit > Broken: // if the first rival is Broken too, it is returned as the likeliest
		first := rivals[0].first()
		doubt := &Doubt{
			Problem: fmt.Sprintf("line %d: more than one delimiter fits %s and the lines below it",
				first.line, message.Quote(first.text)),
			Option: "delimiter",
		}
		for _, rival := range rivals {
			doubt.Choices = append(doubt.Choices, rival.choice())
		}
		return c, doubt
	}

	c = rivals[0]
	// If a line of one cell was skipped as a title, the file may instead have one column whose text happens to contain the
	// delimiter. That is unlikely only for a tab.
	if c.titled && c.Delimiter != '\t' {
		title := c.rows[c.at-1]
		return c, &Doubt{
			Problem: fmt.Sprintf("line %d: %s may be a title, or part of a file with one column",
				title.line, message.Quote(title.text)),
			Option:  "delimiter",
			Choices: []Choice{{"tab", "one column"}, c.choice()}, // choosing a delimiter that does not split the lines gives one column
		}
	}
	return c, nil
}

// candidates returns one candidate for each delimiter. If a delimiter was sampled with and without quoting, the second replaces
// the first only if it fits better and the table does not begin with a quoted cell.
func (in Start) candidates(o Options) []candidate {
	var all []candidate
	for _, s := range in.samples(o) {
		c, ok := newCandidate(s, o)
		if !ok {
			continue
		}
		last := len(all) - 1
		switch {
		case last < 0 || all[last].Delimiter != c.Delimiter:
			all = append(all, c)
		case c.fit > all[last].fit && !all[last].first().quoted:
			all[last] = c
		}
	}
	return all
}

// choice describes the candidate as a value of the option Delimiter.
func (c candidate) choice() Choice {
	return Choice{
		Value:   DelimiterName(c.Delimiter),
		Meaning: fmt.Sprintf("%d columns, beginning with %s", c.first().width, message.Quote(c.first().cells[0])),
	}
}

// plausible returns the candidates with several columns that no other one excludes. If they all exclude each other, it returns
// them all.
func plausible(all []candidate) []candidate {
	all = slices.DeleteFunc(slices.Clone(all), func(c candidate) bool {
		return c.first().width < 2 || c.splitsByChance()
	})
	rest := slices.DeleteFunc(slices.Clone(all), func(b candidate) bool {
		return slices.ContainsFunc(all, func(a candidate) bool { return excludes(a, b) })
	})
	if len(rest) == 0 {
		return all
	}
	return rest
}

// splitsByChance reports whether the file more likely has a single column, some of whose lines contain the delimiter. The lines
// that were skipped as titles are then rows. That is assumed if only the last line is left as the table, or if the delimiter is
// an uncommon one and the rows do not fit it.
func (c candidate) splitsByChance() bool {
	if !c.titled {
		return false
	}
	onlyLastLine := c.at == len(c.rows)-1
	rareDelimiter := c.Delimiter != '\t' && c.Delimiter != ','
	return onlyLastLine || (rareDelimiter && c.fit < Loose)
}

// excludes reports whether candidate a rules out candidate b. If they begin at different lines, the earlier one is preferred,
// because it skips less of the file. The later one wins only if it meets both of these conditions:
//
//  1. It fits (Loose or Exact), and the earlier one does not.
//  2. Either its first row looks like a header, or it is not titled and the earlier one is Unrelated.
func excludes(a, b candidate) bool {
	aFits := a.fit >= Loose
	bFits := b.fit >= Loose
	aLine := a.first().line
	bLine := b.first().line
	switch {
	case aLine < bLine:
		// a is the earlier one, so it wins unless b meets both conditions.
		if aFits || !bFits {
			return true
		}
		// Only b fits. This is the negation of the second condition.
		return b.judge(b.at) != likeHeader && (a.fit == Broken || b.titled)

	case aLine > bLine:
		// a is the later one, so it must meet both conditions.
		if !aFits || bFits {
			return false
		}
		return a.judge(a.at) == likeHeader || (b.fit == Unrelated && !a.titled)
	}

	// Both begin at the same line. The better fit wins, and a tab breaks a tie.
	if a.fit != b.fit {
		return a.fit > b.fit
	}
	return a.Delimiter == '\t' && b.Delimiter != '\t'
}

// checkSingleColumn checks a file that seems to have one column. It returns a Doubt if spaces would split it into several, of
// which one has only numbers.
func (in Start) checkSingleColumn(c candidate, o Options) error {
	o.Delimiter = " "
	spaced, ok := newCandidate(in.samples(o)[0], o) // the same file, split at spaces
	if !ok || spaced.fit < Exact || spaced.first().width < 2 || spaced.first().line != c.first().line {
		return nil
	}

	rows := spaced.below(spaced.at)
	if len(rows) == 0 {
		return nil
	}
	for i := range spaced.first().width {
		lacksNumber := func(r sampledRow) bool { return i >= len(r.cells) || !IsNumeric(r.cells[i]) }
		if !slices.ContainsFunc(rows, lacksNumber) {
			return &Doubt{
				Problem: fmt.Sprintf("line %d: spaces may separate the cells of %s", c.first().line, message.Quote(c.first().text)),
				Option:  "delimiter",
				Choices: []Choice{spaced.choice(), {"comma", "one column"}},
			}
		}
	}
	return nil
}

// identifierRow matches a line of only identifiers and delimiters, without spaces, which nobody would write as a title.
var identifierRow = regexp.MustCompile(`^[\pL\pN_.,;|\t"-]+$`)

// Guess finds the header of a file from the file alone, without knowing the columns of a table. After it has chosen the delimiter
// and the first row, it returns a Doubt for each sign that the row may not be the header.
func (in Start) Guess(o Options) (h Header, err error) {
	c, err := in.chooseDelimiter(o)
	if err != nil {
		return h, err
	}
	first := c.first()
	if first.err != nil {
		return h, ExplainQuotes(first.err, c.Quoting)
	}
	h = c.header(c.at, o)
	if h.Export || o.HeaderLine() > 0 { // the file is one of dmalloc's exports, or the user has named the header's line
		return h, nil
	}

	if c.isPreamble() && o.Comment == "" { // the first row is much narrower than all others
		return h, &Doubt{
			Problem: fmt.Sprintf("line %d: %s has %d cells, but the rows below it have %d, so it may be a title",
				first.line, message.Quote(first.text), first.width, c.rows[c.at+1].width),
			Option:  "comment",
			Choices: []Choice{{Printable(first.text), "skipping that line"}},
		}
	}
	if o.Header == None {
		return h, nil
	}

	// The first row must not look like data.
	judged := c.judgeNames(h.Names)
	hasMoreRows := c.at+1 < len(c.rows) || !in.Whole
	h.Assumed = judged == undecided && hasMoreRows // it counts as the header only because most files have one
	if judged == likeData {
		return h, c.dataDoubt()
	}

	// No other row may be a plausible header. The rivals are the next row, and the first row that follows a blank line.
	next := c.at + 1
	// A short first row is in doubt unless c.header has explained it by adding an empty name for a column of row names.
	if next < len(c.rows) && c.isShort(c.at) && len(h.Names) == first.width {
		return h, c.shortDoubt()
	}
	afterGap := next + slices.IndexFunc(c.rows[next:], func(r sampledRow) bool { return r.gap }) // c.at if there is no gap
	for _, i := range []int{next, afterGap} {
		if c.isRivalHeader(i) {
			c.others = append(c.others, i)
		}
	}
	if c.others != nil {
		return h, c.headerDoubt("is not the only line that may be the header", append(c.others, c.at))
	}

	// The rows above must be too small to be a table of their own.
	var above []string
	for _, r := range c.rows[:c.at] {
		if !r.hash {
			above = append(above, r.cells...)
		}
	}
	if filled(above) > maxTitleCells {
		return h, &Doubt{
			Problem: fmt.Sprintf("line %d: %s may begin titles, or another table, which needs a file of its own",
				c.rows[0].line, message.Quote(c.rows[0].text)),
			Option:  "header",
			Choices: []Choice{{strconv.Itoa(h.Line), "skipping all lines above " + message.Quote(first.text)}},
		}
	}
	return h, nil
}

// judgeNames judges the first row. names are its cells, with an empty one in front if the rows begin with row names.
func (c candidate) judgeNames(names []string) verdict {
	aligned := c.sample
	if len(names) > c.first().width { // compare each name with its own column
		aligned.rows = slices.Clone(c.rows)
		aligned.rows[c.at].cells = names
	}
	return aligned.judge(c.at)
}

// dataDoubt returns the Doubt about a first row that looks like data.
func (c candidate) dataDoubt() *Doubt {
	const problem = "looks like data, not like a header"
	doubt := c.headerDoubt(problem, slices.Concat(c.others, []int{c.at}))
	if c.titled && c.isShort(c.at-1) { // the title may be a header above row names
		return c.headerDoubt(problem, []int{c.at - 1, c.at})
	}
	if c.others == nil { // the file most likely has no header, so offer that first
		slices.Reverse(doubt.Choices)
	}
	return doubt
}

// shortDoubt returns the Doubt about a first row that has one cell fewer than the rows below it.
func (c candidate) shortDoubt() *Doubt {
	const problem = "has one cell fewer than the rows; if it is the header, add the missing name"
	doubt := c.headerDoubt(problem, []int{c.at, c.at + 1})
	doubt.Choices[0].Meaning = "a header that omits the first column, which has row names"
	return doubt
}

// isRivalHeader reports whether row i is below the first row, and may be the header instead of it. For that the first row must be a
// possible title, and row i must look like a header without being a comment or a repetition of the first row.
func (c candidate) isRivalHeader(i int) bool {
	if i <= c.at || i >= len(c.rows) {
		return false
	}
	row := c.rows[i]
	firstMayBeTitle := row.gap || !identifierRow.MatchString(c.first().text)
	if !firstMayBeTitle || row.hash || slices.Equal(row.cells, c.first().cells) {
		return false
	}
	return c.judge(i) == likeHeader
}

// isPreamble reports whether the first row is at least two cells narrower than the rows below it, which all have one width, so that
// it is neither a header nor a row. No other row may begin with its text, because the option Comment must skip only this line.
func (c candidate) isPreamble() bool {
	rows := c.below(c.at)
	prefix := Printable(c.first().text)
	tooShort := len(rows) > 1 && len(rows[0].cells) > c.first().width+1
	if !tooShort {
		return false
	}
	contradicts := func(r sampledRow) bool { return r.width != rows[0].width || strings.HasPrefix(r.text, prefix) }
	return !slices.ContainsFunc(rows, contradicts)
}

// headerDoubt returns a Doubt whose choices are some rows as the header, followed by no header at all.
func (c candidate) headerDoubt(problem string, rows []int) *Doubt {
	doubt := &Doubt{
		Problem: fmt.Sprintf("line %d: %s %s", c.first().line, message.Quote(c.first().text), problem),
		Option:  "header",
	}
	slices.Sort(rows)
	for _, i := range slices.Compact(rows) {
		meaning := "that line as the header"
		if i != c.at {
			meaning = "the header " + message.Quote(c.rows[i].text)
		}
		doubt.Choices = append(doubt.Choices, Choice{strconv.Itoa(c.rows[i].line), meaning})
	}
	doubt.Choices = append(doubt.Choices, Choice{None, "a file without a header"})
	return doubt
}

// Headers calls f with each row that may be the header, in every dialect and from the top, until f returns false. Unlike Guess,
// it leaves the choice to the caller, which knows the table's columns. doubt is not nil if choosing the row would skip a line
// above it that looks like a row.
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
		if c.followsRow() && o.Header == "" {
			doubt = c.headerDoubt("names the table's columns, but the line above it looks like a row", []int{c.at})
		}
		if !f(c.header(c.at, o), doubt) {
			return
		}
	}
}

// followsRow reports whether the line directly above the first row looks like a row of the same table.
func (c candidate) followsRow() bool {
	if c.at == 0 || c.first().gap {
		return false
	}
	above := c.rows[c.at-1]
	return !above.hash && len(above.cells) == len(c.first().cells)
}
