package tables

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// parser builds the Go value of a JSON text in valid UTF-8. Unlike json.Unmarshal, it limits the depth, and refuses duplicate members.
type parser struct {
	*jsontext.Decoder
	input []byte
	copy  string // of input; strings and numbers are parts of it, which saves an allocation for each
	depth int    // the limit

	result        any
	halfSurrogate error // describes the first unpaired surrogate, which has become U+FFFD
}

// UnmarshalJSONFrom lets json.Unmarshal lend the parser a decoder, which costs much less than a new one.
func (p *parser) UnmarshalJSONFrom(d *jsontext.Decoder) (err error) {
	p.Decoder = d
	p.copy = string(p.input)
	p.result, err = p.value(p.depth)
	return err
}

// value reads any JSON value. depth is how many more levels of lists and objects are allowed.
func (p *parser) value(depth int) (any, error) {
	kind := p.PeekKind()
	switch {
	case (kind == '[' || kind == '{') && depth == 0:
		problem := fmt.Sprintf("lists and objects are nested more than %d deep; flatten the value", maxNest)
		return nil, loggedError{
			error:  text.ErrorAt(p.input, text.NextOffset(p.Decoder, p.input), problem),
			logged: fmt.Sprintf("the value has more than %d lists and objects within each other", maxNest),
		}
	case kind == '[':
		return p.list(depth)
	case kind == '{':
		return p.object(depth)
	}

	literal, err := p.ReadValue()
	switch {
	case err != nil || kind == 'n':
		return nil, err
	case kind == '"':
		return p.unquote(literal), nil
	case kind == '0':
		return json.Number(p.last(literal)), nil
	}
	return kind == 't', nil
}

// start returns the offset of the value that was read last.
func (p *parser) start(last []byte) int { return int(p.InputOffset()) - len(last) }

// last returns the value that was read last as a string.
func (p *parser) last(value []byte) string { return p.copy[p.start(value):p.InputOffset()] }

// unquote decodes the string that was read last.
func (p *parser) unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return p.last(quoted)[1 : len(quoted)-1]
	}
	s, err := jsontext.AppendUnquote(nil, quoted)
	if err != nil && p.halfSurrogate == nil {
		p.halfSurrogate = p.describeSurrogate(quoted)
	}
	return string(s)
}

// describeSurrogate returns the error for the string that was read last, which has an unpaired surrogate.
func (p *parser) describeSurrogate(quoted []byte) error {
	_, err := jsontext.NewDecoder(bytes.NewBuffer(quoted)).ReadValue()
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}
	at := int(syntax.ByteOffset)
	escape := quoted[at:min(at+len(`\u0000`), len(quoted))]
	return text.ErrorAt(p.input, p.start(quoted)+at, fmt.Sprintf("%s is half of a surrogate pair, which UTF-8 cannot represent; "+
		"send the whole character, or store binary data with the type `bytes`", escape))
}

func (p *parser) list(depth int) (any, error) {
	all := []any{}
	_, _ = p.ReadToken() // the bracket that the caller has seen
	for p.PeekKind() != ']' {
		v, err := p.value(depth - 1)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	_, err := p.ReadToken()
	return all, err
}

func (p *parser) object(depth int) (any, error) {
	all := map[string]any{}
	_, _ = p.ReadToken() // the brace that the caller has seen
	for p.PeekKind() != '}' {
		quoted, err := p.ReadValue()
		if err != nil {
			return nil, err
		}
		name := p.unquote(quoted)
		if _, twice := all[name]; twice {
			problem := fmt.Sprintf("the member %s appears twice; remove or rename one of the two", message.Quote(name))
			return nil, loggedError{
				error:  text.ErrorAt(p.input, p.start(quoted), problem),
				logged: fmt.Sprintf("the value has the field %s twice", message.Quote(name)),
			}
		}
		all[name], err = p.value(depth - 1)
		if err != nil {
			return nil, err
		}
	}
	_, err := p.ReadToken()
	return all, err
}
