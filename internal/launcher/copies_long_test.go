//go:build long

package launcher

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// If cluster.json is missing or corrupt, a single node's copy is enough to start the cluster.
func TestStartFromClusterFileCopy(t *testing.T) {
	setUpProcesses(t)
	data := filepath.Join(t.TempDir(), "data")
	l := start(t, Config{Nodes: 2, Data: data})
	id := l.Settings().Cluster
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(data, clusterFile)
	for name, spoil := range map[string]func() error{
		"was missing": func() error { return os.Remove(path) },
		"was corrupt": func() error { return os.WriteFile(path, []byte("{"), 0o600) },
	} {
		if err := spoil(); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(filepath.Join(data, "node-0", clusterFile)); err != nil {
			t.Fatal(err)
		}
		if s, ok, err := StoredSettings(data); err != nil || !ok || s.Cluster != id {
			t.Fatalf("%s: %+v, %v, %v", name, s, ok, err)
		}
		var said []string
		l := start(t, Config{Data: data, Notice: func(text string) { said = append(said, text) }})
		if l.Settings().Cluster != id || !slices.ContainsFunc(said, func(s string) bool { return strings.Contains(s, name) }) {
			t.Errorf("%s: cluster %s, want %s; said %q", name, l.Settings().Cluster, id, said)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	// A launcher without cluster.json, as on another host, must not treat the nodes' files as unused.
	err := checkSameCluster(data, "00", "beta", true)
	wantError(t, err, message.InvalidArgument, id, "node-", "copy")
	if err := checkSameCluster(data, id, "beta", false); err != nil {
		t.Error(err)
	}
}
