//go:build long

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

// A cross-origin page can use documents within its token's scopes if its origin is allowed, and not at all otherwise.
func TestBrowserForeignPage(t *testing.T) {
	node := ""
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(w, `<!doctype html><title>elsewhere</title><p id="state">begun</p><script type="module">
const say = (text) => document.querySelector("#state").textContent = text;
try {
	const { open } = await import("%[1]s/client.js");
	const list = await open("todo/groceries", { token: "list" });
	list.onstate = () => say(list.state);
	list.add({ text: "milk" });
	const other = await fetch("%[1]s/v1/nodes", { headers: { Authorization: "Bearer list" } }).catch((e) => e);
	window.other = other instanceof Error;
} catch (e) {
	say("refused by the browser: " + e);
}</script>`, node)
	})
	friend, stranger := httptest.NewServer(page), httptest.NewServer(page)
	defer friend.Close()
	defer stranger.Close()
	tokens := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(tokens, []byte("all\nlist documents:todo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, pages := pageOf(t, "-n", "3", "--memory", "64MiB", "--token-file", tokens, "--allow-origin", friend.URL)
	if a := l.do("ns add todo"); !a.OK {
		t.Fatal(a.Error)
	}
	node = pages[0][:len(pages[0])-1]
	b := openTab(t)
	b.do("open a page of another site", chromedp.Navigate(friend.URL))
	b.until("an entry that is saved", `document.querySelector("#state").textContent === "saved"`)
	b.until("a refusal of all else", `window.other === true`)
	if a := l.do("doc rm todo/groceries @0"); !a.OK {
		t.Errorf("the entry is not there: %+v", a.Error)
	}
	b.do("open a page of a stranger's site", chromedp.Navigate(stranger.URL))
	b.until("that it gets nothing", `document.querySelector("#state").textContent.startsWith("refused by the browser")`)
}
