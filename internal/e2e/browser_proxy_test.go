//go:build long

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
)

// Behind the shipped nginx configuration, the cluster's page and the shared list work, and stay at the public URL when a node dies.
func TestBrowserBehindNginx(t *testing.T) {
	p := newProxy(t, "heap.localhost") // which Chromium resolves to loopback by itself
	l := p.cluster(shippedNginxConfig(t))
	page, a, b := openTab(t), openTab(t), openTab(t)
	for _, w := range []*tab{page, a, b} {
		if _, err := chromedp.Call(w.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true}); err != nil {
			t.Fatal(err)
		}
	}
	page.open(p.url)
	a.list(p.url + "/list")
	b.list(p.url + "/list")
	const pasted = "two\u2028lines\u2029"
	a.add(pasted)
	b.shows("Saved", pasted)
	page.quiet(false)
	p.send(200, "PATCH", "/v1/documents/lists/groceries", `{"changes":[["+",1,{"_id":"odd","text":{"toString":1}}]]}`)
	a.shows("Saved", pasted, `{"toString":1}`)
	p.send(200, "PATCH", "/v1/documents/lists/groceries", `{"changes":[["-","odd"]]}`)

	l.must("kill 0")
	b.add("milk")
	a.shows("Saved", pasted, "milk")
	page.until("a live picture with a dead node", isLive+` && /\bdead\b/.test(document.body.innerText)`)
	if origin := eval[string](page, "location.origin"); origin != p.url {
		t.Errorf("the page went to %s", origin)
	}
	b.add(strings.Repeat("x", 1<<20))
	b.shows("the document would have", pasted, "milk")
	page.shoot("proxy-page")
	a.shoot("proxy-list")
}

// The tests of values hold for the script as it is served, and for a real node.
func TestBrowserScriptStoresValues(t *testing.T) {
	l := start(t, "-n", "1", "--memory", "64MiB")
	l.must("ns add todo")
	l.must("ns add constructor")
	cmd := exec.CommandContext(t.Context(), "node", "--test", "../../internal/server/web/client/testdata/values.test.js")
	cmd.Env = append(os.Environ(), "DMALLOC_URL=http://"+l.must("nodes").Nodes[0].HTTP)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
