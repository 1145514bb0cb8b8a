package drill

import (
	"strings"
	"testing"
	"time"
)

// DRILL92. In each case, company 1 accepts no write from 5 s to 45 s, and the commands are one second apart, from 5 s on.
func TestStallsFailOnlyWithAConnectedMajority(t *testing.T) {
	for _, c := range []struct {
		faults  string
		adjust  func(*Config)
		longest time.Duration
	}{
		{"", nil, 40 * time.Second},
		{"partition 1,2>0 --for 40s", nil, 40 * time.Second},
		{"partition 0>1,2", nil, 40 * time.Second},
		{"kill 0", nil, 40 * time.Second},
		{"kill 0; pause 1", nil, time.Second},
		{"kill 0; drop 1 2 100%", nil, time.Second},
		{"kill 0; disk slow 1 1m --for 30s", nil, 9 * time.Second},
		{"kill 0; kill 1 --for 20s", nil, 19 * time.Second},
		{"kill 0; kill 1; revive 1; clock 2 +1s", nil, 37 * time.Second},
		{"kill 0; kill 1; revive 1", nil, time.Second},                              // nothing shows that the revive has returned
		{"kill 0; disk slow 1 1m; kill 1; revive 1; clock 2 +1s", nil, time.Second}, // the disk stays slow until the heal
		{"kill 0; disk slow 1 1m; pause 1; resume 1; clock 2 +1s", nil, time.Second},
		{"partition 0|1|2", nil, 0},
		{"kill all --power --for 30s", nil, 10 * time.Second},
		{"kill 0", func(c *Config) { c.AcksAll = true }, 0},
		{"kill 0", func(c *Config) { c.Relayed = true }, 0},
	} {
		cfg, err := Config{Nodes: 3, Replicas: 3, Companies: 1}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		if c.adjust != nil {
			c.adjust(&cfg)
		}
		p := &player{}
		for i, line := range strings.FieldsFunc(c.faults, func(r rune) bool { return r == ';' }) {
			command, err := ParseCommand(line)
			if err != nil {
				t.Fatal(err)
			}
			at := time.Duration(5+i) * time.Second
			p.done = append(p.done, Done{At: at, Until: at + command.For, Command: command})
		}
		p.done = append(p.done, Done{At: 50 * time.Second, Until: 50 * time.Second, Command: Command{Verb: "heal"}})
		begin := time.Unix(0, 0)
		s := stall{company: 1, from: begin.Add(5 * time.Second), to: begin.Add(45 * time.Second)}
		got, found := cfg.checkProgress([]stall{s}, begin, cfg.majorityPeriods(p.spans(), 51*time.Second))
		if got.LongestMS != c.longest.Milliseconds() || (len(found) > 0) != (c.longest > 14*time.Second) {
			t.Errorf("%q: %v, %v; want a stall of %v", c.faults, got, found, c.longest)
		}
	}
}
