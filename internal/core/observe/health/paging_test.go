package health

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestPagedOutPages(t *testing.T) {
	const size = 8 << 20
	for _, c := range []struct {
		nodes            int
		paging           message.PagingStatus
		state            State
		verdict, warning string
	}{
		{3, message.PagingStatus{Copies: [3]uint64{2: size}}, Healthy, "", ""},
		{3, message.PagingStatus{Copies: [3]uint64{1: size, 2: size}}, Degraded, "on node 0 have paged out have only one copy", "SIGBUS"},
		{3, message.PagingStatus{Copies: [3]uint64{0: size}}, Degraded, "no copy on another running node", "add a node"},
		{2, message.PagingStatus{Copies: [3]uint64{1: size}}, Healthy, "", "a crash of the other node's machine"},
		{2, message.PagingStatus{Copies: [3]uint64{1: size}, NoRoom: true}, Degraded, "do not fit", "cannot hand over"},
	} {
		v := healthyView(c.nodes)
		s := v.Statuses[0]
		s.Paging = &c.paging
		v.Statuses[0] = s
		r := Evaluate(v)
		if warnings := strings.Join(r.Warnings, "\n"); r.State != c.state || !strings.Contains(r.Verdict, c.verdict) ||
			!strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
			t.Errorf("%d nodes, %+v: %s, %q", c.nodes, c.paging, r.Verdict, r.Warnings)
		}
	}
}
