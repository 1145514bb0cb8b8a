package node

import (
	"os"
	"path/filepath"
	"testing"

	"dmalloc/message"
)

// A node refuses an identity file with any bit flipped. Otherwise it might assume another format, or that it never had a log.
func TestCorruptIdentityIsRejected(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{ID: 1, Settings: message.Settings{Version: 2, Cluster: "00000000000000aa"}}
	if _, err := openIdentity(dir, cfg, []replicaRecord{{Company: 1, Replica: 2, Started: true}}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, identityFile)
	intact, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range intact {
		for bit := range 8 {
			b := append([]byte(nil), intact...)
			b[i] ^= 1 << bit
			if _, err := decodeIdentity(b); err == nil {
				t.Fatalf("flipping bit %d of byte %d was not detected: %s", bit, i, b)
			}
		}
	}
	if _, err := openIdentity(dir, cfg, nil); err != nil {
		t.Fatal("the intact file was rejected:", err)
	}
}
