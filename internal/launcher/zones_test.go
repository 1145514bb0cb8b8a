package launcher

import (
	"fmt"
	"strings"
	"testing"
)

func TestZonesOfHosts(t *testing.T) {
	for text, want := range map[string]string{
		"a zone=x slots=2\nb:2 zone = y\nA":  `["x" "y"]`,
		"a\nb":                               "[]",
		"a zone":                             "exactly one name",
		"a zone=x zone=y":                    "exactly one name",
		"a zone=x,y":                         "invalid zone",
		"localhost zone=x\n127.0.0.1 zone=y": "already in zone x",
	} {
		hosts, err := ParseHostfile("hosts", strings.NewReader(text))
		if got := fmt.Sprintf("%q %v", Config{Hosts: hosts}.zonesOf([]string{"a", "b"}), err); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
	l := &Launcher{cfg: Config{Hosts: []Host{{Name: "a", Zone: "x"}}}}
	for where, want := range map[string]string{"b zone=y": "b y <nil>", "a zone=x": "a x <nil>", "a zone=y": "in zone x", " zone=y": "requires a host", "b zone=": "invalid zone"} {
		if got := fmt.Sprintln(l.cutZone(where)); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", where, got, want)
		}
	}
}
