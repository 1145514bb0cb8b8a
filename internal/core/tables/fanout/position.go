package fanout

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
)

// A position is the ID of a watch, followed by pairs of a company and its cursor. Both parts are in URL-safe base64, so a
// position fits into an HTTP header, a URL and the id of a server-sent event.

// watchID identifies a table and a range, so that a position is not applied to other keys.
func watchID(table string, r Range) string {
	b := binary.AppendUvarint([]byte(table), uint64(len(r.From)))
	b = append(b, r.From...)
	b = append(b, r.Before...)
	sum := sha256.Sum256(b)
	return base64.RawURLEncoding.EncodeToString(sum[:6]) // 8 characters
}

func encodeCursors(cursors Cursors) string {
	var b []byte
	for _, c := range slices.Sorted(maps.Keys(cursors)) {
		b = binary.AppendUvarint(b, uint64(c))
		b = binary.AppendUvarint(b, cursors[c])
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// parsePosition returns the cursors in a position, or nil if it is invalid or belongs to another watch.
func parsePosition(id, position string) Cursors {
	text, ok := strings.CutPrefix(position, id)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if !ok || err != nil || len(b) == 0 {
		return nil
	}

	cursors := Cursors{}
	for len(b) > 0 {
		c, n := binary.Uvarint(b)
		if n <= 0 || c > message.MaxCompany {
			return nil
		}
		cursor, m := binary.Uvarint(b[n:])
		if m <= 0 || cursor == 0 {
			return nil
		}
		cursors[message.CompanyID(c)] = cursor
		b = b[n+m:]
	}
	return cursors
}
