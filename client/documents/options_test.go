package documents

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestRepeatedPagerOptionsAreRefused(t *testing.T) {
	for _, c := range []struct {
		kind, a, b string
		refused    bool
	}{
		{"remote", `"url":"http://a:1"`, `"url":"http://b:1"`, true},
		{"remote", `"url":"http://a:1"`, `"URL":"http://b:1"`, true},
		{"remote", `"url":"http://a:1"`, `"namespace":"b"`, false},
		{"sim", `"delay":"1ms"`, `"Delay":"2ms"`, true},
		{"custom", `"limit":1`, `"limit":2`, true},
		{"custom", `"limit":1`, `"Limit":2`, false},
	} {
		for _, order := range []string{"{%s,%s}", "{%[2]s,%[1]s}"} {
			options := fmt.Sprintf(order, c.a, c.b)
			err := checkOptions(message.Pager{Kind: c.kind, Options: []byte(options)})
			if (err != nil) != c.refused || (c.refused && !strings.Contains(err.Error(), "appears twice")) {
				t.Errorf("%s with %s: got %v, want a refusal: %v", c.kind, options, err, c.refused)
			}
		}
	}
}
