package dotgen

import (
	"regexp"
	"strings"
	"testing"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

func TestNodeLabelHidesNoCompany(t *testing.T) {
	tags := regexp.MustCompile(`<[^>]*>`)
	for want, leads := range map[string][]message.CompanyID{
		"n0":                    nil,
		"n0/★ 0, 1, 4":          {4, 0, 1},
		"n0/★ 0, 1, 2,/3, 4, 5": {0, 1, 2, 3, 4, 5},
		"n0/★ 10, 20,/30":       {10, 20, 30},
		"n0/★ leads/9 in all":   {0, 1, 2, 3, 4, 5, 6, 7, 8},
	} {
		label := nodeLabel(picture.Node{State: alive, Leads: leads})
		if got := tags.ReplaceAllString(strings.ReplaceAll(label, "<BR/>", "/"), ""); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
