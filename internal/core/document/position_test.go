package document

import (
	"errors"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestErrorsCarryPosition(t *testing.T) {
	for _, x := range []struct {
		text                 string
		offset, line, column int
	}{
		{"[\n{\"é\":1,}]", 10, 2, 8},
		{"\ufeff[\n{\"é\":1,}]", 10, 2, 8},
		{"[\n\n {\"a\":1,\"a\":2}]", 11, 3, 9},
		{"[\n{\"a\":\"\xff\"}]", 8, 2, 7},
	} {
		_, err := Parse([]byte(x.text))
		var at *PositionError
		if !errors.As(err, &at) || message.CodeOf(err) != message.InvalidArgument {
			t.Fatalf("%q: %v", x.text, err)
		}
		if at.Offset != x.offset || at.Line != x.line || at.Column != x.column || !strings.HasPrefix(err.Error(), at.Reason+" (line ") {
			t.Errorf("%q: %+v", x.text, *at)
		}
	}
}
