//go:build long

package e2e

import (
	"encoding/json"
	"testing"
)

// takenOver is what `kill` and `pause` say of the companies that the node led.
type takenOver struct {
	TookOver []struct {
		Company, Node int
		GapMS         int64 `json:"gap_ms"`
	} `json:"took_over"`
	WithoutLeader []int `json:"without_leader"`
}

func (l *live) failover(line string) (f takenOver) {
	l.t.Helper()
	l.must(line)
	if err := json.Unmarshal(l.out.Bytes(), &f); err != nil || f.TookOver == nil || f.WithoutLeader == nil {
		l.t.Fatalf("%s: %s %v", line, l.out.Text(), err)
	}
	return f
}

// `kill` and `pause` report the new leaders. Without a majority there is none, and the result says so.
func TestFailoverIsReported(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3")
	for _, fault := range [][2]string{{"kill 0", "revive 0"}, {"pause 0", "resume 0"}, {"kill 0 --for 1h", "revive 0"}} {
		l.must("lead 1 0")
		f := l.failover(fault[0])
		found := false
		for _, x := range f.TookOver {
			found = found || x.Company == 1
			if x.Node == 0 || x.GapMS < 0 {
				t.Errorf("%s: %+v", fault[0], f)
			}
		}
		if !found || len(f.WithoutLeader) > 0 {
			t.Errorf("%s: %+v", fault[0], f)
		}
		l.must(fault[1])
	}
	l.must("kill 0")
	if f := l.failover("kill 1"); len(f.TookOver) > 0 || len(f.WithoutLeader) != 4 {
		t.Errorf("without a majority: %+v", f)
	}
}
