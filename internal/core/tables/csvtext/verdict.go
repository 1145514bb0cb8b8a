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
	undecided verdict = iota // as in a file of words only
	likeHeader
	likeData
)

// usualNulls are what programs and people write for a missing value. Only the option "null" makes them one.
var usualNulls = []string{"na", "n/a", "#n/a", "nan", "null", "none", "nil", `\n`, "-", "--", "?", ".", ".."}

// IsUsualNull reports whether a cell is one of usualNulls.
func IsUsualNull(cell string) bool {
	return len(cell) < 8 && slices.Contains(usualNulls, strings.ToLower(strings.TrimSpace(cell)))
}

var (
	digitRun = regexp.MustCompile(`[0-9]+`)
	year     = regexp.MustCompile(`^(1[5-9]|2[01])[0-9][0-9]$`)
)

const numberShape = "0"

const maxName = 16 << 10 // a longer name fits into no table's type

// shape returns what a cell has in common with others of its kind, and whether it is a kind of value, such as a number, a date, a
// code or an address. The shape of a word is the word.
func shape(cell string) (s string, value bool) {
	switch cell = strings.TrimSpace(cell); {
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

// judge compares each cell of a row with its column. A cell of the same shape as one below it speaks for data, and so does a
// missing value if nothing speaks against it. A cell of another shape above a column of values speaks for a header. A number
// outweighs them all, unless numbersAreNames.
func (s sample) judge(at int) verdict {
	cells, rows := s.rows[at].cells, s.below(at)
	var names, data, missing int
	var numbers []int // their columns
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
		own, isCode := shape(cell)
		if own == numberShape {
			numbers = append(numbers, i)
			continue
		}
		like, values, words := false, 0, 0
		for _, below := range columnOf(rows, i) {
			other, value := shape(below)
			if like = like || other == own; value && (!isCode || other[0] == '0') { // x1 may name numbers, but a1 may be one of b1 and c1
				values++
			} else {
				words++
			}
		}
		if like {
			data++
		} else if values > 0 && words == 0 {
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

// columnOf returns the cells of a column that are not missing.
func columnOf(rows []sampledRow, i int) (cells []string) {
	for _, r := range rows {
		if i < len(r.cells) && !IsBlank(r.cells[i]) && !IsUsualNull(r.cells[i]) {
			cells = append(cells, r.cells[i])
		}
	}
	return cells
}

// numbersAreNames reports whether the numbers in some columns of a row name those columns. They must be in order, and be years
// above other numbers, or count the columns.
func numbersAreNames(cells []string, columns []int, rows []sampledRow, named bool) bool {
	const lifetime, manyColumns, manyRows = 80, 10, 10
	var numbers []float64
	years, yearsAbove := true, 0
	for _, i := range columns {
		n := parseFloat(cells[i])
		numbers, years = append(numbers, n), years && year.MatchString(cells[i])
		if slices.ContainsFunc(columnOf(rows, i), func(c string) bool { return year.MatchString(c) && math.Abs(parseFloat(c)-n) < lifetime }) {
			yearsAbove++
		}
	}
	if years = years && 2*yearsAbove < len(numbers); len(numbers) == 1 {
		below := columnOf(rows, columns[0])
		return years && (named || len(below) >= manyRows && !slices.ContainsFunc(below, IsPlainInteger))
	}
	if numbers[0] > numbers[1] {
		slices.Reverse(numbers)
	}
	if !slices.IsSorted(numbers) || len(slices.Compact(numbers)) < len(columns) {
		return false
	}
	counting := (numbers[0] == 0 || numbers[0] == 1) && counts(cells, columns) && (len(rows) == 0 || !counts(rows[0].cells, columns) || cells[0] == "")
	return years || counting && (len(columns) >= manyColumns || numbers[0] == 0 && len(columns) > 4 || cells[0] == "") // pandas leaves the corner empty
}

// counts reports whether each of some columns has the number after that of the previous one.
func counts(cells []string, columns []int) bool {
	for n, i := range columns[1:] {
		if i >= len(cells) || parseFloat(cells[i]) != parseFloat(cells[columns[n]])+1 {
			return false
		}
	}
	return true
}

// parseFloat returns 0 for a number in a notation of spreadsheets.
func parseFloat(cell string) float64 {
	n, _ := strconv.ParseFloat(strings.TrimSpace(cell), 64)
	return n
}
