//go:build long

package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client/copy"
)

// startFixture starts and upgrades a copy of a release's data directory.
func startFixture(t *testing.T, fixture string) *live {
	t.Helper()
	dir := t.TempDir()
	unpack(t, fixture+".tar.gz", dir)
	return start(t, "--data", dir, "--upgrade")
}

// expectLaterChanges reads what a fixture stored after its snapshot, and then gives the register its earlier value.
func expectLaterChanges(t *testing.T, l *live) {
	t.Helper()
	l.must("kv get new-stock later")
	expectRegister(t, l.dial(0), 2, "later")
	l.must("reg w 2 new register")
}

// expectSameKeys checks that the keys that the nodes report now verify the released receipt.
func expectSameKeys(t *testing.T, l *live, fixture string) {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys")
	l.must("keys " + keys)
	expectOutput(t, []string{"verify", fixture + ".tlog-proof", "--keys", keys}, "write of 6 bytes")
}

// retryKeyed repeats a fixture's request with an idempotency key, and returns the body of the response. The stored result does not
// expire in the fixture, because only a running cluster counts its age.
func retryKeyed(t *testing.T, method, url, body string, header http.Header) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body) // the caller checks it
	return string(text)
}

// changeAndRestore checks that an allocation that is freed now stays free after a restart, and then restores the fixture's snapshot.
func changeAndRestore(t *testing.T, l *live, allocation, snapshot string) {
	t.Helper()
	for _, line := range []string{"f " + allocation, "reg w 2 changed", "kill all --power --yes"} {
		l.must(line)
	}
	if l.do("r %s 5", allocation).OK {
		t.Error("an allocation that was freed is back after a restart")
	}
	l.must("snap check")
	l.must("snap restore " + snapshot + " --yes")
	if a := l.do("kv get new-stock later"); a.Error.Code != "missing" {
		t.Errorf("the restore did not remove the key that was added after the snapshot: %+v", a)
	}
}

// expectOfflineEdit syncs a release's offline copy, whose unsent edit must become the last of the document's entries.
func expectOfflineEdit(t *testing.T, fixture, document string, entries int) {
	t.Helper()
	heap, path := startFixture(t, fixture).dial(0), filepath.Join(t.TempDir(), "shop.copy")
	stored, err := os.ReadFile(fixture + ".copy")
	if err == nil {
		err = os.WriteFile(path, stored, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx := within(t, time.Minute)
	c, err := copy.Open(ctx, path, heap, copy.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	if d, _, err := heap.Document(ctx, document); err != nil || len(d.Entries) != entries || !strings.Contains(string(d.Entries[entries-1].Body), "added offline") {
		t.Errorf("after the offline edit was sent, the document is %+v (error %v)", d, err)
	}
}
