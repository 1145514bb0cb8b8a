package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// stoppedFixture is the path, without an extension, of the files of a release whose cluster was shut down.
func stoppedFixture(format int) string { return fmt.Sprint("testdata/kept/format-", format) }

// killedFixture is the same for a cluster whose processes were all killed. recordKilled describes their data.
func killedFixture(format int) string { return fmt.Sprint("testdata/kept/killed-", format) }

// storedCluster is the data directory of a cluster of three nodes, as a release left it.
type storedCluster struct {
	path       string                  // without an extension
	expectData func(*testing.T, *live) // reads everything that the release stored; it may change the data afterward
	named      string                  // the name of an allocation, from format 5 on

	snapshot       string                  // the ID of a snapshot in the cluster, from format 5 on
	expectSnapshot func(*testing.T, *live) // reads everything after a restore of that snapshot

	hasReceipt     bool // the keys of the nodes verify the receipt path.tlog-proof
	singleRegister bool // each register has one replica, so all nodes and their disks are needed
}

// killed describes the killed cluster of a format.
func killed(t *testing.T, format int) storedCluster {
	stored := loadReadback(t, killedFixture(format))
	x := storedCluster{path: killedFixture(format), snapshot: stored.Snapshot}
	if format >= firstFormatWithTables {
		x.named = "wallet"
	}

	x.expectData = func(t *testing.T, l *live) { stored.expectAtEnd(t, l, format) }
	x.expectSnapshot = func(t *testing.T, l *live) {
		if format == 5 { // its snapshots have no registers, so the restore has kept the value from useAsNew
			expectRegister(t, l.dial(0), 2, "today")
			l.must("reg w 2 register 2")
		}
		expectFacts(t, l, format, stored.AtSnapshot)
	}
	return x
}

// quickFormats are those whose killed clusters open in every run of the tests. A replay of format 5 by today's rules would lose
// keys, and the previous release is the one that most users upgrade from. The tag long adds the others.
var quickFormats = []int{5, message.PreviousFormat}

func TestKilledClustersOpen(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, format := range quickFormats {
		t.Run(fmt.Sprint("killed-", format), func(t *testing.T) {
			t.Parallel()
			killed(t, format).openWithLauncher(t)
		})
	}
}

// openWithLauncher checks that `dmalloc up` needs no flag or command to make the fixture a cluster like a new one.
func (x storedCluster) openWithLauncher(t *testing.T) {
	dir := t.TempDir()
	unpack(t, x.path+".tar.gz", dir)
	l := start(t, "--data", dir, "--timeout", "1m")
	x.expectStoredData(t, l)
	expectRaised(t, l, dir)
	x.useAsNew(t, l)

	// The logs now mix two formats, and the launcher must still compute the directory that the cluster was created with.
	l.must("kill all --power --yes")
	x.expectNewData(t, l)
	l.exit()
	l = start(t, "--data", dir, "--timeout", "1m")
	if !x.singleRegister {
		l.must("kill 0")
		l.must("revive 0 --wipe")
	}
	x.expectNewData(t, l)
	x.restoreSnapshot(t, l)
}

// exit leaves the shell, and waits until it has stopped its cluster.
func (l *live) exit() {
	l.t.Helper()
	_ = l.in.Close()
	if err := l.cmd.Wait(); err != nil {
		l.t.Fatalf("the shell ended with %v\n%s", err, l.err)
	}
}

// awaitDirectory waits until the cluster's directory satisfies a condition, and returns it.
func (l *live) awaitDirectory(what string, reached func(*message.Directory) bool) (d *message.Directory) {
	l.t.Helper()
	heap := l.dial(0)
	l.until(what, func() bool {
		var err error
		d, err = heap.Decided(l.t.Context())
		return err == nil && reached(d)
	})
	return d
}

// expectStoredData reads what the release stored. A majority of the nodes is enough.
func (x storedCluster) expectStoredData(t *testing.T, l *live) {
	t.Helper()
	if d := l.awaitDirectory("a directory", func(*message.Directory) bool { return true }); d.Format() < message.PreviousFormat {
		t.Errorf("the cluster serves in format %d, want at least %d", d.Format(), message.PreviousFormat)
	}
	l.awaitDirectory("the end of the restore", func(d *message.Directory) bool { return d.Restoring == nil })
	x.expectData(t, l)
}

// expectRaised waits until the cluster in dir has the latest format, and has finished the work that the release left.
func expectRaised(t *testing.T, l *live, dir string) {
	t.Helper()
	l.awaitDirectory("the latest format", func(d *message.Directory) bool { return d.Format() == message.LatestFormat })
	for node := range 3 {
		identity := filepath.Join(dir, fmt.Sprint("node-", node), "identity.json")
		l.until("the latest format in "+identity, func() bool {
			var stored struct{ Version int }
			return json.Unmarshal(read(t, identity), &stored) == nil && stored.Version == message.LatestFormat
		})
	}

	l.awaitDirectory("the end of all moves", func(d *message.Directory) bool {
		replicasMove := slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() })
		keysMove := slices.ContainsFunc(d.Tables, func(x message.Table) bool { return x.Move != nil })
		return !replicasMove && !keysMove && len(d.Registers.Next) == 0
	})
	l.awaitAdoption()
	l.must("verify")
}

// awaitAdoption waits until the companies have stored all names. Format 5 stored them only in the directory, without a tag.
func (l *live) awaitAdoption() {
	l.t.Helper()
	l.awaitDirectory("a tag for every name", func(d *message.Directory) bool {
		return !slices.ContainsFunc(d.Names, func(n message.Name) bool { return n.Tag == 0 })
	})
}

// useAsNew changes the stored data, and uses features that the first formats lack.
func (x storedCluster) useAsNew(t *testing.T, l *live) {
	t.Helper()
	for _, a := range l.allocations() {
		const large = 512 << 10
		switch {
		case a.Size >= large: // it may fill a company
			l.must("f " + a.Address)
		case a.Name != "" && a.Name == x.named: // the name must end with it
			l.must("f " + a.Address)
		case a.Size < message.PageSize && a.Name == "": // a prepared transaction may have locked it
			l.must("w " + a.Address + " 1 x")
		}
	}

	for _, line := range []string{
		"m 64 as today", "m 8", "m 33", "m 33", // these reuse the freed addresses
		"kv table today text int", "kv put today expiring --ttl 24h 1", "kv incr today counter 41",
		"begin", "w today 5 hello", "kv put today written 1", "commit",
		"ns add today-todo", `doc add today-todo/a {"text":"milk"}`,
		"lock today", "unlock today",
		"reg w 2 today",
	} {
		l.must(line)
	}
	x.expectNewData(t, l)
	x.expectReceipts(t, l)
}

// expectNewData reads what useAsNew has stored.
func (x storedCluster) expectNewData(t *testing.T, l *live) {
	t.Helper()
	expectBytes(t, l, "today", "hello")
	expectPrinted(t, l, "kv get today counter", `"value":41`)
	expectPrinted(t, l, "kv count today", `"count":3`)
	expectPrinted(t, l, "doc r today-todo/a", "milk")
	expectPrinted(t, l, "reg r 2", `"value":"today"`)
	if x.named != "" {
		if address, err := l.dial(0).Named(t.Context(), x.named); err == nil {
			t.Errorf("the name %s has outlived its allocation %s", x.named, address)
		}
	}
	l.must("verify")
}

// expectReceipts checks that the present keys of the nodes verify a new receipt, and that of the release.
func (x storedCluster) expectReceipts(t *testing.T, l *live) {
	t.Helper()
	dir := t.TempDir()
	receipt, keys := filepath.Join(dir, "receipt"), filepath.Join(dir, "keys")
	for _, line := range []string{"set receipts on", "add today+16 1", "receipt " + receipt, "keys " + keys, "set receipts off"} {
		l.must(line)
	}
	expectOutput(t, []string{"verify", receipt, "--keys", keys}, "addition of 1")
	if x.hasReceipt {
		expectOutput(t, []string{"verify", x.path + ".tlog-proof", "--keys", keys}, "write of ")
	}
}

// restoreSnapshot returns to a snapshot that the release took, after useAsNew.
func (x storedCluster) restoreSnapshot(t *testing.T, l *live) {
	t.Helper()
	if x.snapshot == "" {
		return
	}
	l.must("snap check")
	l.must("snap restore " + x.snapshot + " --yes")
	x.expectSnapshot(t, l)
	expectMissing(t, l, "kv get today counter")
	l.awaitAdoption()
	l.must("verify")
}
