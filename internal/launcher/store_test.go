package launcher

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/message"
)

// editClusterFile replaces text in cluster.json.
func editClusterFile(t *testing.T, data, old, new string) {
	t.Helper()
	path := filepath.Join(data, clusterFile)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(b), old) {
		t.Fatalf("%s holds no %s", b, old)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(b), old, new, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A cluster whose format predates Config.Runs opens unchanged, and cannot enable runs.
func TestClusterBeforeRuns(t *testing.T) {
	found := &clusterState{Settings: message.Settings{Version: message.OldestFormat, Nodes: 1, Replicas: 3}, Hosts: []string{""}, Incarnations: []uint64{0}}
	s := &store{dir: t.TempDir()}
	if err := s.save(found); err != nil {
		t.Fatal(err)
	}
	if got, err := s.read(); err != nil || got.Settings.Version != message.OldestFormat {
		t.Fatalf("%+v %v", got, err)
	}
	runs, none := 64, 0
	c := Config{Runs: &runs}
	_, err := c.resolveSettings(found)
	wantError(t, err, message.InvalidArgument, "format 3", "does not support --runs")
	for _, c := range []Config{{}, {Runs: &none}} {
		if s, err := c.resolveSettings(found); err != nil || s.Version != message.OldestFormat || s.Runs != 0 {
			t.Fatalf("%+v %v", s, err)
		}
	}
	if s, err := c.resolveSettings(&clusterState{Settings: message.Settings{Version: message.LatestFormat, Nodes: 1}, Hosts: []string{""}, Incarnations: []uint64{0}}); err != nil || s.Runs != 64 {
		t.Fatalf("%+v %v", s, err)
	}
}

func TestClusterFileRoundTrip(t *testing.T) {
	data := t.TempDir()
	s := &store{dir: data}
	want := clusterState{Settings: message.Settings{Version: message.LatestFormat, Nodes: 2, Cluster: "00112233aabbccdd"}, Hosts: []string{"a", "b"}, Incarnations: []uint64{0, 3}, Lost: []message.NodeID{1}}
	if err := s.save(&want); err != nil {
		t.Fatal(err)
	}
	got, err := s.read()
	if err != nil {
		t.Fatal(err)
	}
	a, _ := json.Marshal(want)
	b, _ := json.Marshal(got)
	if string(a) != string(b) {
		t.Errorf("kept %s, read %s", a, b)
	}
}
