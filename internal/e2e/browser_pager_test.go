//go:build long

package e2e

import (
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
)

// The page shows messages while the pager is paused. Then the pager stamps two of them and rejects one.
func TestBrowserGuestbookExample(t *testing.T) {
	// The cluster has to know the page's origin before the example can start and choose its port, so a proxy stands in for it.
	site := httptest.NewUnstartedServer(nil)
	defer site.Close()
	l, pages := pageOf(t, "-n", "3", "--memory", "64MiB", "--allow-origin", "http://"+site.Listener.Addr().String())
	pager, address := startPagerExample(l, "guestbook", "-delay", "0s", "-node", strings.TrimSuffix(pages[0], "/"))
	target, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	site.Config.Handler = httputil.NewSingleHostReverseProxy(target)
	site.Start()

	b := openTab(t)
	b.do("open the guestbook", chromedp.Navigate(site.URL))
	b.until("the form", `!document.querySelector("button").disabled`)
	shows := func(want string) {
		t.Helper()
		b.until(want, fmt.Sprintf(`[...document.querySelectorAll("li")].map((x) => x.firstChild.data + ":" + x.className).join() === %q`, want))
	}
	signal := func(s syscall.Signal) {
		if err := pager.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	for _, text := range []string{" <b>one ", "x://spam", "two"} { // the last two are sent together
		b.do("sign", js(fmt.Sprintf(`document.querySelector("input").value = %q; document.querySelector("button").click()`, text)))
	}
	shows("two:pending,x://spam:pending, <b>one :pending")
	signal(syscall.SIGCONT)
	shows("two:,<b>one:")
	b.until("the reason", `document.querySelector("#problem").textContent.includes("“x://spam”: links are not allowed")`)
	if l.must("doc r guestbook/main"); strings.Contains(l.out.Text(), "spam") || strings.Count(l.out.Text(), `"time"`) != 2 {
		t.Errorf("the cluster has %s", l.out.Text())
	}
}
