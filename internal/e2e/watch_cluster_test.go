//go:build long

package e2e

import (
	"bufio"
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"dmalloc/internal/core/observe/picture"
)

// A watcher on one node sees another node die and the new leaders, and then that the last node has no majority. Its final state equals the
// result of a single query.
func TestKillsAreWatched(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3")
	l.must("lead 1 0")
	url := "http://" + l.must("nodes").Nodes[2].HTTP + "/v1/picture"
	r, err := http.Get(url + "/watch?timeout=90s")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	lines := bufio.NewScanner(r.Body)
	lines.Buffer(nil, 4<<20)
	var s picture.State
	until := func(what string, is func() bool) {
		t.Helper()
		kind := ""
		for !is() {
			if !lines.Scan() {
				t.Fatalf("the stream ends before %s: %v; last came %+v", what, lines.Err(), s)
			}
			name, value, _ := strings.Cut(lines.Text(), ": ")
			switch {
			case name == "event":
				kind = value
			case name == "data" && kind == "state":
				s = picture.State{}
				err = json.Unmarshal([]byte(value), &s)
			case name == "data":
				s, err = picture.Apply(s, []byte(value))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	led := func() bool {
		for _, c := range s.Companies {
			if c.Leader == nil || s.Nodes[*c.Leader].State != "alive" {
				return false
			}
		}
		return len(s.Companies) > 0
	}
	until("all is well", func() bool { return s.State == "healthy" && led() })
	l.must("kill 0")
	until("node 0 is dead and replaced as a leader", func() bool { return s.Nodes[0].State == "dead" && led() })
	l.must("kill 1")
	until("nothing works", func() bool { return s.Nodes[1].State == "dead" && s.State == "unavailable" && len(s.Revive) == 2 })

	one, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer one.Body.Close()
	var now picture.State
	if err := json.NewDecoder(one.Body).Decode(&now); err != nil {
		t.Fatal(err)
	}
	if now.Nodes[1].State != "dead" {
		t.Errorf("asked once: %+v", now)
	}
	// The watch may lag behind the query, because only the launcher can report that a kill was deliberate.
	until("what is answered to a single question: "+now.Verdict, func() bool {
		return now.Verdict == s.Verdict && reflect.DeepEqual(now.Revive, s.Revive) && len(now.Companies) == len(s.Companies)
	})
}
