package tablefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
)

// If the key that Infer has chosen is empty or not unique, the import fails with a Question. This file searches the file for
// another key to suggest in it.

const (
	// The search for a key keeps a hash of each cell that it examines, so these bound its memory.
	searchColumns = 24
	searchCells   = 1 << 18

	// These keep a suggested key readable, and within the size limit.
	maxKeyParts = 4   // columns in a key
	maxKeyPart  = 200 // bytes in one of its cells
)

var (
	errEnough = errors.New("enough rows have been read")
	// keyLike matches a name whose last word is id, key, code or uuid, such as user_id or userId.
	keyLike = regexp.MustCompile(`(?i)(^|[^a-z])(id|key|code|uuid)$|(?-i:[a-z]I[dD])$`)
)

// keySearch looks for columns whose cells tell all rows apart.
type keySearch struct {
	columns []searchedColumn
	rows    int
}

// searchedColumn is a column that may be part of a key.
type searchedColumn struct {
	name   string
	hashes []uint64 // of its cell in each row
	unfit  bool     // a cell is blank, long, or a number with a fraction
	words  bool     // a cell is not a number
}

// KeyQuestion returns the error for a file whose key does not work, after Infer has chosen it. It offers keys that do.
func (f *File) KeyQuestion(problem string) error {
	var s keySearch
	err := f.eachCells(s.add)
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}

	q := &Question{Problem: problem, Option: "key", Choices: []Choice{{RowNumber, "row numbers"}}}
	switch key := s.find(f.options.Key); {
	case key == "": // none was found, so only row numbers are offered
	case err != nil: // errEnough: the search has not seen all rows
		q.Choices = append(q.Choices, Choice{key, fmt.Sprintf("a key that is unique in the first %d rows", s.rows)})
	default:
		q.Choices = slices.Insert(q.Choices, 0, Choice{key, "a key that is unique in this file"})
	}
	return q
}

// eachCells calls each with the cells of every row. The columns of JSON Lines are the members of the first object.
func (f *File) eachCells(each func(names []string, cell func(int) string) error) error {
	const doing = "looking for a key"
	if f.header != nil { // CSV
		r, err := f.records(*f.header, doing)
		if err != nil {
			return err
		}
		return r.each(func() error { return each(r.header.Names, r.cell) })
	}

	var names []string
	return f.eachLine(doing, new(counts), func(line []byte, number int) error {
		object, err := parseObject(line, number)
		if err != nil {
			return err
		}
		if names == nil {
			names = slices.Sorted(maps.Keys(object))
		}
		return each(names, func(i int) string {
			if n, ok := object[names[i]].(json.Number); ok {
				return string(n)
			}
			text, _ := object[names[i]].(string)
			return text
		})
	})
}

// add records the cells of a row. It returns errEnough once the search has reached its limit.
func (s *keySearch) add(names []string, cell func(int) string) error {
	// The first row creates the columns. For later rows, this range is empty.
	for _, name := range names[len(s.columns):min(len(names), searchColumns)] {
		// The option has no way to write a name with a comma or a control character.
		isUnwritable := func(r rune) bool { return r == ',' || !strconv.IsPrint(r) }
		unfit := name == "" || name == RowNumber || strings.ContainsFunc(name, isUnwritable)
		s.columns = append(s.columns, searchedColumn{name: name, unfit: unfit})
	}
	if s.rows*len(s.columns) >= searchCells {
		return errEnough
	}

	s.rows++
	for i := range s.columns {
		c := &s.columns[i]
		text := strings.TrimSpace(csvtext.CellText(cell(i)))
		number := csvtext.IsNumeric(text)
		fractional := number && strings.Contains(text, ".")
		c.unfit = c.unfit || text == "" || len(text) > maxKeyPart || fractional
		if c.unfit {
			continue
		}

		h := fnv.New64a()
		h.Write([]byte(text))
		c.hashes = append(c.hashes, h.Sum64())
		c.words = c.words || !number
	}
	return nil
}

// find returns a key that is unique in the recorded rows, as a value of the option Key, or "". It skips failed, the key that did
// not work. It tries the candidates in this order:
//
//  1. a column that is named like a key;
//  2. the first column, and then the first two together;
//  3. a column of text (any other column of numbers may be unique by chance);
//  4. the first three or four columns together.
func (s *keySearch) find(failed []string) string {
	columns := slices.DeleteFunc(s.columns, func(c searchedColumn) bool { return c.unfit })
	var named, leading, texts [][]searchedColumn
	for i, c := range columns {
		if keyLike.MatchString(c.name) {
			named = append(named, columns[i:i+1])
		}
		if i < maxKeyParts {
			leading = append(leading, columns[:i+1])
		}
		if c.words {
			texts = append(texts, columns[i:i+1])
		}
	}

	short := min(len(leading), 2) // more than two leading columns are the last resort
	for _, key := range slices.Concat(named, leading[:short], texts, leading[short:]) {
		var names []string
		sums := make([]uint64, s.rows) // for each row, the combined hash of the key's cells
		for _, c := range key {
			names = append(names, c.name)
			for i, h := range c.hashes {
				sums[i] = sums[i]*0x9e3779b97f4a7c15 + h // a large odd multiplier makes the order of the cells count
			}
		}
		slices.Sort(sums)
		unique := len(slices.Compact(sums)) == s.rows
		if unique && !slices.Equal(names, failed) {
			return strings.Join(names, ",")
		}
	}
	return ""
}
