package jsonsum

import (
	"bytes"
	"crypto/sha256"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
)

// FirstFormat is the first data format whose new clusters identify keyed requests by these sums. The nodes of earlier releases
// identify them by their bytes, and may have stored results in any cluster that was created in an older format.
const FirstFormat = 10

// Sum is a SHA-256 hash.
type Sum = [sha256.Size]byte

// Of returns the sum of a JSON text. If text is not valid JSON, it returns the SHA-256 of its bytes.
func Of(text []byte) Sum {
	// The decoder reads a bytes.Buffer in place. Duplicate names are left to the request's own parser.
	h := hasher{in: jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true))}
	err := h.value()
	if _, end := h.in.ReadToken(); err != nil || !errors.Is(end, io.EOF) {
		return sha256.Sum256(text)
	}
	return sha256.Sum256(h.form)
}

// hasher converts JSON to a normal form, which is JSON too, except that each object is replaced by its hash.
type hasher struct {
	in      *jsontext.Decoder // limits the depth, and so the recursion
	form    []byte
	members []Sum // a stack with the hashes of the finished members of all open objects
}

// value appends the form of the next value or name.
func (h *hasher) value() error {
	switch h.in.PeekKind() {
	case '{':
		return h.object()
	case '[':
		return h.array()
	}

	literal, err := h.in.ReadValue()
	if err != nil {
		return err
	}
	if bytes.IndexByte(literal, '\\') >= 0 {
		literal = literal.Clone()
		err = literal.Canonicalize()
	}
	h.form = append(h.form, literal...)
	return err
}

func (h *hasher) array() error {
	h.form = append(h.form, '[')
	err := h.each(']', func() error {
		err := h.value()
		h.form = append(h.form, ',')
		return err
	})
	h.form = append(h.form, ']')
	return err
}

func (h *hasher) object() error {
	start := len(h.form)
	first := len(h.members)
	err := h.each('}', func() error {
		for range 2 { // the name and the value
			if err := h.value(); err != nil {
				return err
			}
		}
		h.members = append(h.members, sha256.Sum256(h.form[start:]))
		h.form = h.form[:start]
		return nil
	})

	own := h.members[first:]
	slices.SortFunc(own, func(a, b Sum) int { return bytes.Compare(a[:], b[:]) })
	for _, member := range own {
		h.form = append(h.form, member[:]...)
	}
	sum := sha256.Sum256(h.form[start:])
	h.form = append(h.form[:start], '{')
	h.form = append(h.form, sum[:]...)
	h.members = h.members[:first]
	return err
}

// each consumes an array or an object, which ends with the given bracket. element must consume one element or member.
func (h *hasher) each(end jsontext.Kind, element func() error) error {
	_, err := h.in.ReadToken()
	for err == nil && h.in.PeekKind() != end {
		err = element()
	}
	if err == nil {
		_, err = h.in.ReadToken()
	}
	return err
}
