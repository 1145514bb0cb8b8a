package launcher

import (
	"strings"
	"testing"
	"time"
)

func TestTooLittleMemory(t *testing.T) {
	for companies, want := range map[int]string{1: "not enough for 1 company;", 2: "not enough for 2 companies;"} {
		c := Config{Nodes: 3, Memory: 32, Companies: companies}
		if _, err := c.resolveSettings(nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Only a new cluster without --companies is packed, and a restart changes nothing.
func TestPackedByDefault(t *testing.T) {
	for companies, want := range map[int]bool{0: true, 3: false} {
		s, err := Config{Nodes: 3, Companies: companies}.NewSettings()
		if err != nil || s.Packed != want {
			t.Errorf("--companies %d: packed is %v, error %v", companies, s.Packed, err)
		}
		if s, err = (Config{Companies: 3 - companies}).Resume(s); err != nil || s.Packed != want {
			t.Errorf("--companies %d, after a restart: packed is %v, error %v", companies, s.Packed, err)
		}
	}
}

func TestLearnDefaults(t *testing.T) {
	c := Config{Learn: true}
	s, err := c.resolveSettings(nil)
	if _, replaces := s.ReplacementDelay(); err != nil || !s.Learn || s.Nodes != 5 || s.Replicas != 5 || s.RegisterReplicas != 9 || s.Companies != 1 || replaces || s.ElectionTimeout() != 3*time.Second {
		t.Errorf("got %+v, %v", s, err)
	}
	c = Config{Learn: true, Nodes: 3, Companies: 2, ReplaceAfter: 1000}
	if s, err = c.resolveSettings(nil); err != nil || s.Replicas != 3 || s.Companies != 2 || s.ReplaceAfter != 1000 {
		t.Errorf("explicit options: got %+v, %v", s, err)
	}
	c = Config{Learn: true, Replicas: 3}
	if s, err = c.resolveSettings(nil); err != nil || s.Replicas != 3 || s.RegisterReplicas != 3 {
		t.Errorf("fewer replicas than nodes: got %+v, %v", s, err)
	}
	c = Config{Learn: true, Nodes: 20}
	if _, err = c.resolveSettings(nil); err == nil || !strings.Contains(err.Error(), "use fewer nodes") {
		t.Errorf("20 nodes: got %v", err)
	}
	c = Config{Learn: true}
	if _, err = c.resolveSettings(&clusterState{}); err == nil || !strings.Contains(err.Error(), "without --learn") {
		t.Errorf("an existing cluster: got %v", err)
	}
}

func TestNewNodes(t *testing.T) {
	few := []Host{{Name: "a", Slots: 2}, {Name: "b", Slots: 1}}
	for _, c := range []struct {
		Config
		want int
	}{
		{Config{}, DefaultNodes},
		{Config{Hosts: LocalHosts()}, DefaultNodes},
		{Config{Hosts: LocalHosts(), Learn: true}, LearnNodes},
		{Config{Hosts: few}, 3},
		{Config{Hosts: few, Learn: true}, 3},
		{Config{Hosts: few, Nodes: 2}, 2},
	} {
		if s, err := c.newSettings(); err != nil || s.Nodes != c.want {
			t.Errorf("%+v: %d nodes (%v), want %d", c.Config, s.Nodes, err, c.want)
		}
	}
}
