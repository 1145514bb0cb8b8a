package launcher

import (
	"fmt"
	"strings"
	"testing"
)

// bothOrders are formats that write two entries, in either order.
var bothOrders = []string{"%[1]s%[3]s%[2]s", "%[2]s%[3]s%[1]s"}

func TestHostfileEntriesThatDisagree(t *testing.T) {
	for _, c := range []struct{ prefix, a, b, separator, want string }{
		{"", "a zone=x", "a zone=y", "\n", "already in zone"},
		{"", "a zone=x", "A zone=y", "\n", "already in zone"},
		{"", "localhost zone=x", "127.0.0.1 zone=y", "\n", "already in zone"},
		{"", "a slots=4", "a max_slots=2", "\n", "more than its max_slots=2"},
		{"a ", "slots=1", "slots=2", " ", "specified twice"},
		{"a:1 ", "slots=2", "zone=x", " ", "specified twice"},
		{"a ", "max_slots=3", "max-slots=2", " ", "specified twice"},
		{"a ", "zone=x", "zone=y", " ", "exactly one name"},
		// Slots add up, the smallest limit applies, and a line without a zone does not remove one.
		{"", "a slots=1 max_slots=9", "a slots=2 max_slots=4", "\n", "{Name:a Slots:3 MaxSlots:4 Zone:}"},
		{"", "a zone=x", "a", "\n", "{Name:a Slots:2 MaxSlots:0 Zone:x}"},
	} {
		for _, order := range bothOrders {
			file := c.prefix + fmt.Sprintf(order, c.a, c.b, c.separator)
			hosts, err := ParseHostfile("hosts", strings.NewReader(file))
			if got := fmt.Sprintf("%+v %v", hosts, err); !strings.Contains(got, c.want) {
				t.Errorf("%q: got %s, want %s", file, got, c.want)
			}
		}
	}
}

func TestTopologyEntriesThatDisagree(t *testing.T) {
	for _, c := range []struct{ layout, a, b, separator string }{
		{"%s", "0 -- 1 [latency=\"1ms\"]", "0 -- 1 [latency=\"2ms\"]", ";"},
		{"%s", "0 -- 1 [latency=\"1ms\"]", "1 -- 0 [latency=\"2ms\"]", ";"},
		{"%s", "0 -- 1 [latency=\"1ms\"]", "0 -- 1", ";"},
		{"%s", "0 -- 1 [latency=\"1ms\"]", "{ edge [latency=\"2ms\"]; 0 -- {1} }", ";"},
		{"0 -- 1 [%s]", "latency=\"1ms\"", "latency=\"2ms\"", ","},
		{"0 -- 1 %s", "[latency=\"1ms\"]", "[latency=\"2ms\"]", ""},
		{"edge [%s]; 0 -- 1", "latency=\"1ms\"", "latency=\"2ms\"", ","},
	} {
		graph := func(order, a, b string) string {
			return "graph { " + fmt.Sprintf(c.layout, fmt.Sprintf(order, a, b, c.separator)) + " }"
		}
		for _, order := range bothOrders {
			text := graph(order, c.a, c.b)
			if got, err := ParseTopology("net.dot", text, 2); err == nil || !strings.Contains(err.Error(), "has the latencies") {
				t.Errorf("%s: got %v, %v; want a refusal that names both latencies", text, got, err)
			}
		}
		text := graph(bothOrders[0], c.a, c.a)
		if got, err := ParseTopology("net.dot", text, 2); err != nil || len(got.Edges) != 1 || got.Edges[0].LatencyUS != 1000 {
			t.Errorf("%s: got %v, %v; want one edge of 1ms", text, got, err)
		}
	}
}
