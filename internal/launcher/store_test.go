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

// A cluster whose format predates Config.Runs opens, and can enable runs, because its format rises before it serves.
func TestClusterBeforeRuns(t *testing.T) {
	found := &clusterState{Settings: message.Settings{Version: message.OldestFormat, Nodes: 1, Replicas: 3}, Hosts: []string{""}, Incarnations: []uint64{0}}
	s := &store{dir: t.TempDir()}
	if err := s.save(found); err != nil {
		t.Fatal(err)
	}
	if got, err := s.read(); err != nil || got.Settings.Version != message.OldestFormat {
		t.Fatalf("%+v %v", got, err)
	}
	c := Config{Runs: new(64)}
	if s, err := c.resolveSettings(found); err != nil || s.Version != message.OldestFormat || s.Runs != 64 {
		t.Fatalf("with --runs 64, the settings are %+v (error %v), want format %d with those runs", s, err, message.OldestFormat)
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
