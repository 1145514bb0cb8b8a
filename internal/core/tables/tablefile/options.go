package tablefile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

const (
	// None is the value of Quote, Header, Comment and Expires for a file that has no such thing.
	None = csvtext.None
	// RowNumber is the name of a key column that numbers the rows, from 1.
	RowNumber = "@row"
)

// Options has the user's instructions for reading a file. An empty option is detected.
type Options struct {
	Key       []string // the columns or members that hold the key, or RowNumber
	Expires   string   // the column or member that holds deadlines, or None
	Encoding  string   // such as windows-1252; a byte-order mark takes precedence
	Decimal   string   // the decimal mark: Point or Comma
	Delimiter string   // comma, semicolon, tab, pipe, space or a character
	Quote     string   // double, single, backslash, escape or None
	Header    string   // the number of the header's line, or None
	Comment   string   // the text with which comment lines begin, or None
	Null      []string // the cells that mean a missing value

	provenMarks provenMarks // the decimal marks that an earlier pass has proved (number.go); set by Question.Answer
	sampleSize  int         // how many bytes of the file's beginning are examined; set by Open
}

// Check refuses unknown option values.
func (o Options) Check() error {
	switch {
	case o.Decimal != "" && o.Decimal != Point && o.Decimal != Comma:
		return invalid("invalid decimal mark %s: expected %s or %s", message.Quote(o.Decimal), Point, Comma)
	case len(o.Key) > 1 && strings.Contains(","+strings.Join(o.Key, ",")+",", ","+RowNumber+","):
		return invalid("invalid key: %s is unique by itself, and cannot be combined with columns", RowNumber)
	}
	if _, err := lookUpEncoding(o.Encoding); err != nil {
		return err
	}
	return o.csv().Check()
}

func (o Options) csv() csvtext.Options {
	return csvtext.Options{Delimiter: o.Delimiter, Quote: o.Quote, Header: o.Header, Comment: o.Comment}
}

// numbersRows reports whether the option Key asks for row numbers.
func numbersRows(key []string) bool { return len(key) == 1 && key[0] == RowNumber }

// Question is the error of a file that can be read in more than one way (TABLEFILE3).
type Question struct {
	Problem string   // names the line and the value
	Option  string   // the option that resolves it: "comment", "decimal", "delimiter", "encoding", "header", "key" or "quote"
	Choices []Choice // likely values of the option
	Evident string   // the choice that the rest of the file proves, or ""

	provenMarks provenMarks // what the evident answer means for Options
}

// Choice is a possible answer to a Question.
type Choice struct {
	Value   string // of the option
	Meaning string // what the text in question then means
}

// asked turns a csvtext.Doubt, that package's form of a question, into a Question. It returns any other error as it is.
func asked(err error) error {
	d, ok := err.(*csvtext.Doubt)
	if !ok {
		return err
	}
	q := &Question{Problem: d.Problem, Option: d.Option}
	for _, c := range d.Choices {
		q.Choices = append(q.Choices, Choice(c))
	}
	return q
}

func (q *Question) Error() string {
	all := make([]string, len(q.Choices))
	for i, c := range q.Choices {
		all[i] = fmt.Sprintf("%s for %s", Argument(c.Value), c.Meaning)
	}
	return fmt.Sprintf("%s; set the option %q to %s", q.Problem, q.Option, strings.Join(all, ", or "))
}

// Unwrap gives a Question the code InvalidArgument.
func (q *Question) Unwrap() error { return invalid("%s", q.Error()) }

// Answer returns o with the option of the question set to value.
func (q *Question) Answer(o Options, value string) Options {
	switch q.Option {
	case "comment":
		o.Comment = value
	case "decimal":
		if value != "" && value == q.Evident { // the file has proved a mark for each column, and they need not all be the same
			o.provenMarks = q.provenMarks
		} else {
			o.Decimal = value
		}
	case "delimiter":
		o.Delimiter = value
	case "encoding":
		o.Encoding = value
	case "header":
		o.Header = value
	case "key":
		if value != "" {
			o.Key = strings.Split(value, ",")
		}
	case "quote":
		o.Quote = value
	}
	return o
}

var (
	plainArgument = regexp.MustCompile(`^[\pL\pN@_][\pL\pN_,./-]*$`)
	optionName    = regexp.MustCompile(`the option "([a-z]+)"`)
)

// Argument writes the value of an option as a user has to type it.
func Argument(value string) string {
	if plainArgument.MatchString(value) {
		return value
	}
	return strconv.Quote(value)
}

// SpellOptions rewrites each mention of an option in an error or a note. In template, $1 stands for the option's name.
func SpellOptions(text, template string) string { return optionName.ReplaceAllString(text, template) }
