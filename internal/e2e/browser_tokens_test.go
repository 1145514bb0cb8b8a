//go:build long

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// Documents that a page opens with different tokens share IndexedDB, but neither their tokens nor their errors.
func TestBrowserKeepsTokensApart(t *testing.T) {
	tokens := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(tokens, []byte("admin\nscoped documents:todo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, pages := pageOf(t, "-n", "3", "--memory", "64MiB", "--token-file", tokens)
	if a := l.do("ns add todo"); !a.OK {
		t.Fatal(a.Error)
	}
	b := openTab(t)
	b.do("open a page of the node", chromedp.Navigate(pages[0]+"healthz"))
	errs := eval[[]string](b, `(async () => {
	const { open } = await import("/client.js");
	const closed = await open("nons/x", { token: "admin" });
	closed.add({ t: 1 });
	closed.close();
	const denied = await open("other/x", { token: "scoped" });
	denied.add({ t: 1 });
	window.allowed = await open("todo/x", { token: "scoped" });
	window.same = await open("todo/x", { token: "admin" });
	allowed.add({ t: 1 });
	return [closed.error, denied.error, allowed.error];
})()`)
	if !strings.Contains(errs[0], `namespace "nons"`) || !strings.Contains(errs[1], `reading "other"`) || errs[2] != "" {
		t.Errorf("the errors of nons/x, other/x and todo/x are %q", errs)
	}
	b.until("the saved entry under both tokens", `[allowed, same].every((list) => list.state === "saved" && list.entries.length === 1)`)
}
