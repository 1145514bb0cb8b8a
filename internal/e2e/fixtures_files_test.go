package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"dmalloc/internal/testing/slow"
)

// releasedFiles describes the snapshot file and the receipt of each release that has them.
var releasedFiles = []struct {
	format         int
	snapshot       string // the beginning of its ID
	expectSnapshot func(*testing.T, *live)
	receipt        string // what it proves
}{
	{5, format5Snapshot, expectFormat5Snapshot, "write of 11 bytes at 0x500000001000"},
	{6, format6Snapshot, expectFormat6Snapshot, "write of 6 bytes"},
	{7, format7Snapshot, expectFormat7Snapshot, "write of 6 bytes"},
	{8, format8Snapshot, expectFormat8Snapshot, "write of 6 bytes"},
	{9, format9Snapshot, expectFormat9Snapshot, "write of 6 bytes"},
}

func TestReleasedSnapshotFiles(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, x := range releasedFiles {
		t.Run(fmt.Sprint("format-", x.format), func(t *testing.T) {
			t.Parallel()
			file, err := filepath.Abs(stoppedFixture(x.format) + ".snap")
			if err != nil {
				t.Fatal(err)
			}
			expectOutput(t, []string{"verify", file}, x.snapshot)

			l := start(t, "-n", "3", "--memory", "24MiB", "--restore", file)
			x.expectSnapshot(t, l)
			l.awaitAdoption()
			l.must("verify")
		})
	}
}

func TestReleasedReceipts(t *testing.T) {
	t.Parallel()
	for _, x := range releasedFiles {
		path := stoppedFixture(x.format)
		expectOutput(t, []string{"verify", path + ".tlog-proof", "--keys", path + ".keys"}, x.receipt)
	}
}
