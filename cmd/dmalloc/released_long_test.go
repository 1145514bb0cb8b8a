//go:build long

package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client/copy"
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
	dir, path := t.TempDir(), filepath.Join(t.TempDir(), "shop.copy")
	unpack(t, released+".tar.gz", dir)
	stored, err := os.ReadFile(released + ".copy")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, stored, 0o600); err != nil {
		t.Fatal(err)
	}
	heap := start(t, "--data", dir, "--upgrade").dial(0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := copy.Open(ctx, path, heap, copy.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	got, _, err := heap.Document(ctx, "todo/groceries")
	if err != nil {
		t.Fatal(err)
	}
	if entries := got.Entries; len(entries) != 3 || !strings.Contains(string(entries[2].Body), "added offline") {
		t.Errorf("after the offline edit was sent, the document has %+v", entries)
	}
}
