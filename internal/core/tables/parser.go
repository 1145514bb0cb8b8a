package tables

import (
	"encoding/json"
	"errors"
	"fmt"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// errSyntax is any syntax error. The caller gets a description from text.CheckJSON.
var errSyntax = errors.New("invalid JSON")

// parser is a recursive descent parser for JSON. It exists because reading the tokens with a json.Decoder would cost more than
// the rest of a table put. It leaves string escapes and the syntax of numbers to encoding/json. The input must be valid UTF-8.
type parser struct {
	input []byte
	at    int // the offset of the next byte to read
}

// atEnd skips white space, and reports whether nothing follows.
func (p *parser) atEnd() bool {
	for ; p.at < len(p.input); p.at++ {
		if c := p.input[p.at]; c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return false
		}
	}
	return true
}

// take skips white space. If s is next, it skips s too, and returns true.
func (p *parser) take(s string) bool {
	if p.atEnd() || len(p.input)-p.at < len(s) || string(p.input[p.at:p.at+len(s)]) != s {
		return false
	}
	p.at += len(s)
	return true
}

// value reads any JSON value. depth is how many more levels of lists and objects are allowed.
func (p *parser) value(depth int) (any, error) {
	if p.atEnd() {
		return nil, errSyntax
	}
	switch c := p.input[p.at]; {
	case c == '"':
		return p.text()
	case c == '-' || ('0' <= c && c <= '9'):
		return p.number()
	case (c == '[' || c == '{') && depth == 0:
		// A loggedError has two texts: one for users, and an older one that is replicated state and must not change (json.go).
		problem := fmt.Sprintf("lists and objects are nested more than %d deep; flatten the value", maxNest)
		return nil, loggedError{
			error:  text.ErrorAt(p.input, p.at, problem),
			logged: fmt.Sprintf("the value has more than %d lists and objects within each other", maxNest),
		}
	case p.take("["):
		return p.list(depth)
	case p.take("{"):
		return p.object(depth)
	case p.take("true"):
		return true, nil
	case p.take("false"):
		return false, nil
	case p.take("null"):
		return nil, nil
	}
	return nil, errSyntax
}

// text reads the string whose opening quote is next.
func (p *parser) text() (string, error) {
	escaped := false
	// JSON allows no control characters in a string, so one ends the loop with a syntax error.
	for end := p.at + 1; end < len(p.input) && p.input[end] >= ' '; end++ {
		switch p.input[end] {
		case '\\':
			escaped = true
			end++ // skip the escaped character, which may be a quote
		case '"':
			quoted := p.input[p.at : end+1]
			p.at = end + 1
			if !escaped {
				return string(quoted[1 : len(quoted)-1]), nil
			}
			var s string
			err := json.Unmarshal(quoted, &s)
			return s, err
		}
	}
	return "", errSyntax
}

// number reads the number that is next.
func (p *parser) number() (any, error) {
	start := p.at
	onlyDigits := true
scan:
	for ; p.at < len(p.input); p.at++ {
		switch c := p.input[p.at]; c {
		case '-', '+', '.', 'e', 'E':
			onlyDigits = false
		default:
			if c < '0' || c > '9' {
				break scan
			}
		}
	}

	n := p.input[start:p.at]
	plainInteger := onlyDigits && n[0] != '0' // certainly valid
	if plainInteger || json.Valid(n) {
		return json.Number(n), nil
	}
	return nil, errSyntax
}

// list reads what follows the [ of a list.
func (p *parser) list(depth int) (any, error) {
	all := []any{}
	for !p.take("]") {
		if len(all) > 0 && !p.take(",") {
			return nil, errSyntax
		}
		v, err := p.value(depth - 1)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, nil
}

// object reads what follows the { of an object.
func (p *parser) object(depth int) (any, error) {
	all := map[string]any{}
	for !p.take("}") {
		if len(all) > 0 && !p.take(",") {
			return nil, errSyntax
		}
		if p.atEnd() || p.input[p.at] != '"' {
			return nil, errSyntax
		}

		at := p.at
		name, err := p.text()
		if err != nil {
			return nil, err
		}
		if _, twice := all[name]; twice {
			problem := fmt.Sprintf("the member %s appears twice; remove or rename one of the two", message.Quote(name))
			return nil, loggedError{
				error:  text.ErrorAt(p.input, at, problem),
				logged: fmt.Sprintf("the value has the field %s twice", message.Quote(name)),
			}
		}

		if !p.take(":") {
			return nil, errSyntax
		}
		all[name], err = p.value(depth - 1)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}
