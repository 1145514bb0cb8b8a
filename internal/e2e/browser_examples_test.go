//go:build long

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"dmalloc/internal/testing/manual"
)

// Every JavaScript example runs without an exception, as a module on the origin of node 0. An example can use open, draw,
// and the list of the previous example on its page.
func TestBrowserExamples(t *testing.T) {
	url := regexp.MustCompile(`https?://[^/:"']+`)
	for page, blocks := range manual.ByPage(manual.OfKind(t, "../..", "js")) {
		t.Run(page, func(t *testing.T) {
			l := start(t, "-n", "3", "--timeout", "1m")
			redirect := l.redirector()
			origin := redirect("http://localhost:8000")
			tab := openTab(t)
			tab.do("open a page of node 0", chromedp.Navigate(origin+"/healthz"))
			for _, b := range blocks {
				l.setUp(b)
				// A module in a blob has no base URL.
				module := strings.ReplaceAll(redirect(b.Text()), `"/client.js"`, `"`+origin+`/client.js"`)
				for _, host := range url.FindAllString(module, -1) {
					if host != "http://127.0.0.1" {
						t.Fatalf("%s: %s is not a node of the test; add <!-- untested: REASON -->", b, host)
					}
				}
				eval[bool](tab, fmt.Sprintf(`(async () => { // %s
					Object.assign(globalThis, { open: (await import("/client.js")).open, draw() {} });
					await import(URL.createObjectURL(new Blob([%q], { type: "text/javascript" })));
					return true;
				})()`, b, module+`;if (typeof list !== "undefined") globalThis.list = list;`))
			}
		})
	}
}
