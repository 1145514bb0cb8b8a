package daemon

import (
	"bufio"
	"io"
	"runtime"
	"strings"
	"testing"

	"dmalloc/internal/launcher"
	"dmalloc/internal/server/faults/powerfs"
)

// POWERFS6: a node gets the cheaper syncs only if its data is deleted on exit.
func TestOnlyTemporaryNodesGetCheaperSyncs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0)) // Launched sets it
	for given, temporary := range map[string]bool{"": true, t.TempDir(): false} {
		dir, release, err := lockDirectory(given)
		if err != nil {
			t.Fatal(err)
		}
		if got := powerfs.IsTemporary(dir); got != temporary {
			t.Errorf("a standalone node with --data %q: temporary is %v", given, got)
		}
		release()

		// Without a launcher on its input, the node stops after it has prepared its directory.
		cfg := launcher.NodeConfig{Dir: t.TempDir(), Temporary: temporary, Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0"}
		err = Process{}.Launched(t.Context(), cfg, bufio.NewReader(strings.NewReader("")), io.Discard)
		if err == nil || !strings.Contains(err.Error(), "wait for peer addresses") {
			t.Fatal(err)
		}
		if got := powerfs.IsTemporary(cfg.Dir); got != temporary {
			t.Errorf("a launched node: temporary is %v, want %v", got, temporary)
		}
	}
}
