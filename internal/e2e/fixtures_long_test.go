//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/client/copy"
	"dmalloc/message"
)

// stopped describes the cluster of each release that was shut down.
var stopped = map[int]storedCluster{
	3: {expectData: expectFormat3Data},
	4: {expectData: expectFormat3Data},
	5: {expectData: expectFormat5Cluster, named: "wallet", snapshot: format5Snapshot, expectSnapshot: expectFormat5Snapshot, hasReceipt: true},
	6: {expectData: expectFormat6Cluster, named: "old-first", snapshot: format6Snapshot, expectSnapshot: expectFormat6Snapshot, hasReceipt: true},
	7: {
		expectData: expectFormat7Cluster, named: "old-config", snapshot: format7Snapshot, expectSnapshot: expectFormat7Snapshot, hasReceipt: true,
		singleRegister: true,
	},
	8: {expectData: expectFormat8Cluster, named: "old-config", snapshot: format8Snapshot, expectSnapshot: expectFormat8Snapshot, hasReceipt: true},
	9: {expectData: expectFormat9Cluster, named: "old-config", snapshot: format9Snapshot, expectSnapshot: expectFormat9Snapshot, hasReceipt: true},
}

// forEachFixture runs a test for the stopped and the killed cluster of every release.
func forEachFixture(t *testing.T, test func(storedCluster, *testing.T)) {
	t.Parallel()
	for format := message.OldestFormat; format <= message.PreviousFormat; format++ {
		x, ok := stopped[format]
		if !ok {
			t.Fatalf("format %d is released, but has no row in stopped; record it with TestRecord", format)
		}
		x.path = stoppedFixture(format)

		for _, x := range []storedCluster{x, killed(t, format)} {
			t.Run(filepath.Base(x.path), func(t *testing.T) {
				t.Parallel()
				test(x, t)
			})
		}
	}
}

func TestFixturesOpenWithLauncher(t *testing.T) {
	forEachFixture(t, func(x storedCluster, t *testing.T) {
		isQuick := slices.ContainsFunc(quickFormats, func(format int) bool { return x.path == killedFixture(format) })
		if isQuick {
			t.Skip("TestKilledClustersOpen opens it")
		}
		x.openWithLauncher(t)
	})
}

func TestFixturesOpenAsStandaloneNodes(t *testing.T) {
	forEachFixture(t, func(x storedCluster, t *testing.T) {
		f := x.fleet(t, "never")
		l := f.startWithShell(0, 1, 2)
		x.expectStoredData(t, l)
		expectRaised(t, l, f.dir)
		x.useAsNew(t, l)
		x.restoreSnapshot(t, l)
	})
}

// The node that returns has files in the old format, and receives entries of both formats from its leaders.
func TestFixturesOpenWithoutOneNode(t *testing.T) {
	forEachFixture(t, func(x storedCluster, t *testing.T) {
		f := x.fleet(t, "never")
		l := f.startWithShell(0, 1)
		if !x.singleRegister {
			x.expectStoredData(t, l)
		}
		l.must("m 8 as meanwhile")
		l.must("w meanwhile 6 absent")

		f.start(2)
		f.ready(2)
		expectRaised(t, l, f.dir)
		expectBytes(t, l, "meanwhile", "absent")
		if x.singleRegister {
			x.expectStoredData(t, l)
		}
		x.useAsNew(t, l)
	})
}

// A node that stays away for --replace-after no longer holds back the format, and can still return.
func TestFixtureIsRaisedWithoutADeadNode(t *testing.T) {
	t.Parallel()
	for _, format := range quickFormats {
		t.Run(fmt.Sprint("killed-", format), func(t *testing.T) {
			t.Parallel()
			x := killed(t, format)
			f := x.fleet(t, "2s")
			l := f.startWithShell(0, 1)
			l.awaitDirectory("the latest format", func(d *message.Directory) bool { return d.Format() == message.LatestFormat })
			x.expectStoredData(t, l)

			f.start(2)
			f.ready(2)
			expectRaised(t, l, f.dir)
			x.useAsNew(t, l)
		})
	}
}

// fleet prepares standalone nodes with the fixture's files. They get new addresses, which they learn from --peers.
func (x storedCluster) fleet(t *testing.T, replaceAfter string) *fleet {
	f := newFleet(t, 3, "--replace-after", replaceAfter)
	unpack(t, x.path+".tar.gz", f.dir)
	return f
}

// startWithShell starts hosts, and opens a shell on the first when all of them are ready.
func (f *fleet) startWithShell(hosts ...int) *live {
	f.t.Helper()
	f.start(hosts...)
	f.ready(hosts...)
	shell := exec.Command(binary, "shell", "--connect", f.address(hosts[0]), "--timeout", "1m", "-o", "json")
	return drive(f.t, f.t.TempDir(), shell)
}

// The unsent edit of a release's offline copy becomes the last of the document's entries.
func TestReleasedOfflineCopies(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		format   int
		document string
		entries  int
	}{
		{5, "todo/groceries", 3},
		{6, "new-todo/groceries", 2},
		{7, "new-todo/groceries", 2},
		{8, "new-todo/groceries", 2},
		{9, "new-todo/groceries", 2},
	} {
		t.Run(fmt.Sprint("format-", c.format), func(t *testing.T) {
			t.Parallel()
			dir, path := t.TempDir(), filepath.Join(t.TempDir(), "shop.copy")
			unpack(t, stoppedFixture(c.format)+".tar.gz", dir)
			if err := os.WriteFile(path, read(t, stoppedFixture(c.format)+".copy"), 0o600); err != nil {
				t.Fatal(err)
			}

			ctx, heap := within(t, requestLimit), start(t, "--data", dir).dial(0)
			offline, err := copy.Open(ctx, path, heap, copy.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer offline.Close()
			if err := offline.Sync(ctx); err != nil {
				t.Fatal(err)
			}

			d, _, err := heap.Document(ctx, c.document)
			if err != nil || len(d.Entries) != c.entries || !strings.Contains(string(d.Entries[c.entries-1].Body), "added offline") {
				t.Errorf("after the offline edit was sent, the document is %+v (error %v)", d, err)
			}
		})
	}
}
