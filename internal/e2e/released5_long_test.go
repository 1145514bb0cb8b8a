//go:build long

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestReleasedDataDirectory(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"format 5", "upgraded"} {
		t.Run(format, func(t *testing.T) {
			dir := t.TempDir()
			unpack(t, released+".tar.gz", dir)
			flags := []string{"--data", dir}
			if format == "upgraded" {
				flags = append(flags, "--upgrade")
			}
			receipt, keys := filepath.Join(t.TempDir(), "receipt"), filepath.Join(t.TempDir(), "keys")
			if out := expectReleasedData(t, "kv get accounts bob; snap check; set receipts on; add 0x500000001010 1; receipt "+receipt+"; keys "+keys, flags...); !strings.Contains(out, "Bob") {
				t.Errorf("the key that was added after the snapshot is missing in\n%s", out)
			}
			// Any two nodes may sign the new receipt, so it needs the present keys. Those still verify the released receipt,
			// which shows that nodes 0 and 1 have kept theirs.
			expectOutput(t, []string{"verify", receipt, "--keys", keys}, "addition of 1")
			expectOutput(t, []string{"verify", released + ".tlog-proof", "--keys", keys}, "write of 11 bytes")

			// A name from the release ends with its allocation, although the address is used again.
			out := expectOutput(t, []string{"up", "-q", "--data", dir, "-c", "f wallet; m 33; m 33; m 33; name ls"}, "savings")
			if strings.Contains(out, "wallet") {
				t.Errorf("the name of a freed allocation is still listed:\n%s", out)
			}
			if out := expectReleasedData(t, "snap restore 46375d2a --yes; kv ls accounts", "--data", dir); strings.Contains(out, "bob") {
				t.Errorf("the restore did not remove the key that was added after the snapshot:\n%s", out)
			}
		})
	}
}

func TestReleasedOfflineCopy(t *testing.T) {
	t.Parallel()
	expectOfflineEdit(t, released, "todo/groceries", 3)
}
