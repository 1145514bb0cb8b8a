package csvtext

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// verdict says whether a row is a header, judged by the rows below it.
type verdict int

const (
	undecided verdict = iota // nothing tells a header from data, as in a file that has only words
	likeHeader
	likeData
)

// usualNulls are what programs and people write for a missing value, in lower case. They help to recognize a header. An import
// treats such a cell as missing only if the option "null" says so.
var usualNulls = []string{"na", "n/a", "#n/a", "nan", "null", "none", "nil", `\n`, "-", "--", "?", ".", ".."}

// IsUsualNull reports whether a cell is one of usualNulls.
func IsUsualNull(cell string) bool {
	return len(cell) < 8 && slices.Contains(usualNulls, strings.ToLower(strings.TrimSpace(cell)))
}

var (
	digitRun = regexp.MustCompile(`[0-9]+`)
	year     = regexp.MustCompile(`^(1[5-9]|2[01])[0-9][0-9]$`)
)

// numberShape is the shape of every number.
const numberShape = "0"

const maxName = 16 << 10 // a longer name fits into no table's type

// shape returns what a cell, which must not be blank, has in common with others of its kind. value reports whether that shape is
// typical of data, as opposed to names. The first line that matches applies:
//
//	cell                                shape      value
//	a number                            0          yes
//	begins with a digit, as dates do    0…         yes
//	true, false                         true       yes
//	an email address or a URL           @          yes
//	#ff0000                             #…         no
//	has digits, such as a1 or a23       a0         yes
//	any other word                      the word   no
func shape(cell string) (s string, value bool) {
	cell = strings.TrimSpace(cell)
	switch {
	case IsNumeric(UsualNotation(cell)):
		return numberShape, true
	case IsDigits(cell[:1]):
		return "0…", true
	case strings.EqualFold(cell, "true") || strings.EqualFold(cell, "false"):
		return "true", true
	case strings.Contains(cell[1:], "@") || strings.Contains(cell, "://"):
		return "@", true
	case cell[0] == '#' && len(cell) > 1:
		return "#…", false
	}
	s = digitRun.ReplaceAllString(cell, "0")
	return s, digitRun.MatchString(cell)
}

// judge decides whether a row is a header, by comparing each of its cells with the column below it.
//
//   - A cell of the same shape as one below it suggests data.
//   - A cell of another shape above a column of values suggests a header.
//   - A missing value suggests data, but counts only if no cell suggests a header.
//   - A number decides for data, unless numbersAreNames finds that the row's numbers are years or column numbers.
func (s sample) judge(at int) verdict {
	cells := s.rows[at].cells
	rows := s.below(at)
	var names, data, missing int // the number of cells that suggest each
	var numbers []int            // the columns whose cell is a number
	for i, cell := range cells {
		if IsBlank(cell) || IsUsualNull(cell) {
			if i > 0 && columnOf(rows, i) != nil { // the first column may hold row names
				missing++
			}
			continue
		}
		if len(cell) > maxName {
			return likeData
		}

		// Numbers are judged together, after the loop. Any other cell that is typical of data, such as a1 or a date, is a code.
		own, isCode := shape(cell)
		if own == numberShape {
			numbers = append(numbers, i)
			continue
		}
		switch judgeCell(own, isCode, columnOf(rows, i)) {
		case likeData:
			data++
		case likeHeader:
			names++
		}
	}

	if numbers != nil {
		if !numbersAreNames(cells, numbers, rows, names > 0) {
			return likeData
		}
		names++
	}

	switch {
	case names > data:
		return likeHeader
	case data+missing > 0:
		return likeData
	}
	return undecided
}

// judgeCell compares a cell that is not a number with the cells below it. own and isCode are the results of shape for it.
func judgeCell(own string, isCode bool, column []string) verdict {
	sameShape := false
	var values, words int
	for _, below := range column {
		other, isValue := shape(below)
		sameShape = sameShape || other == own
		// Count the cells below that are clearly values. If the cell itself is a code, only those that begin with a digit count,
		// and their shapes begin with 0. The reason is that x1 may name a column of numbers, but a1 above b1 and c1 may be just
		// another row.
		if isValue && (!isCode || other[0] == '0') {
			values++
		} else {
			words++
		}
	}

	switch {
	case sameShape:
		return likeData
	case values > 0 && words == 0:
		return likeHeader
	}
	return undecided
}

// columnOf returns the cells of a column that are not missing.
func columnOf(rows []sampledRow, i int) (cells []string) {
	for _, r := range rows {
		if i < len(r.cells) && !IsBlank(r.cells[i]) && !IsUsualNull(r.cells[i]) {
			cells = append(cells, r.cells[i])
		}
	}
	return cells
}

// numbersAreNames reports whether the numbers in a row name their columns, instead of being data. cells is the row, columns lists
// the positions of its numbers, and rows are the rows below. named says that other cells of the row look like names. Two kinds of
// header have numbers:
//
//	country,2019,2020,2021   years in order, above numbers that are not similar years
//	,0,1,2                   column numbers, as pandas writes them
func numbersAreNames(cells []string, columns []int, rows []sampledRow, named bool) bool {
	const (
		lifetime    = 80 // years that are closer than this may be values of one column
		manyColumns = 10 // this many consecutive numbers are unlikely to be data
		manyRows    = 10 // this many cells without an integer show that a column has no years
	)

	var numbers []float64
	allYears := true
	aboveYears := 0 // the columns that have similar years below
	for _, i := range columns {
		n := parseFloat(cells[i])
		numbers = append(numbers, n)
		allYears = allYears && year.MatchString(cells[i])
		isSimilarYear := func(c string) bool { return year.MatchString(c) && math.Abs(parseFloat(c)-n) < lifetime }
		if slices.ContainsFunc(columnOf(rows, i), isSimilarYear) {
			aboveYears++
		}
	}
	// Years name their columns, as in a table with one column for each year, if most have no similar years below them.
	namedByYears := allYears && 2*aboveYears < len(numbers)

	// A single year needs more evidence: other names in the row, or many cells below it of which none is an integer.
	if len(numbers) == 1 {
		below := columnOf(rows, columns[0])
		if !namedByYears {
			return false
		}
		return named || (len(below) >= manyRows && !slices.ContainsFunc(below, IsPlainInteger))
	}

	// Several numbers must strictly increase or decrease.
	if numbers[0] > numbers[1] {
		slices.Reverse(numbers)
	}
	if !slices.IsSorted(numbers) || len(slices.Compact(numbers)) < len(columns) { // out of order, or with duplicates
		return false
	}
	if namedByYears {
		return true
	}

	// Otherwise they must count the columns, from 0 or 1.
	startsCount := numbers[0] == 0 || numbers[0] == 1
	if !startsCount || !counts(cells, columns) {
		return false
	}
	if cells[0] == "" { // pandas leaves the corner empty
		return true
	}
	// A short run such as 1,2,3 may well be data. It is less likely to be if it begins with 0.
	nextRowCountsToo := len(rows) > 0 && counts(rows[0].cells, columns)
	longEnough := len(columns) >= manyColumns || (numbers[0] == 0 && len(columns) > 4)
	return longEnough && !nextRowCountsToo
}

// counts reports whether the cells in the given columns are consecutive numbers.
func counts(cells []string, columns []int) bool {
	for n, i := range columns[1:] { // columns[n] is the column before i
		if i >= len(cells) || parseFloat(cells[i]) != parseFloat(cells[columns[n]])+1 {
			return false
		}
	}
	return true
}

// parseFloat parses a number in Go's notation. It returns 0 for any other, such as 1,000.
func parseFloat(cell string) float64 {
	n, _ := strconv.ParseFloat(strings.TrimSpace(cell), 64)
	return n
}
