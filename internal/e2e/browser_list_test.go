//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// These tests use the shared list at /list, and with it /client.js, as people do.

// window is another tab of the same browser.
func (b *tab) window() *tab {
	b.t.Helper()
	ctx, cancel := chromedp.NewContext(b.ctx)
	b.t.Cleanup(cancel)
	w := &tab{t: b.t, ctx: ctx}
	if err := chromedp.Listen(ctx, w.hear); err != nil {
		b.t.Fatalf("open a window: %v", err)
	}
	return w
}

// listsOf starts a cluster in which the page finds its namespace, and gives its nodes' addresses.
func listsOf(t *testing.T, args ...string) (*live, []string) {
	t.Helper()
	l, pages := pageOf(t, args...)
	if a := l.do("ns add lists"); !a.OK {
		t.Fatal(a.Error)
	}
	return l, pages
}

// list opens a list and waits until it is connected.
func (b *tab) list(url string) {
	b.t.Helper()
	b.do("open "+url, chromedp.Navigate(url))
	b.until("a list that is saved", `document.querySelector("#state")?.textContent === "Saved"`)
}

func (b *tab) add(text string) {
	b.t.Helper()
	b.do("add "+text, js(fmt.Sprintf(`{ const input = document.querySelector("#more input"); input.value = %q; input.form.requestSubmit(); }`, text)))
}

// edit changes the entry with the given text by typing, as a user would.
func (b *tab) edit(old, text string) {
	b.t.Helper()
	b.do("edit "+old, js(fmt.Sprintf(`{ const input = [...document.querySelectorAll("#entries textarea")].find((x) => x.value === %q); input.focus(); input.value = %q; input.dispatchEvent(new Event("change")); input.blur(); }`, old, text)))
}

// shows waits until the list has these entries and its status starts with state.
func (b *tab) shows(state string, texts ...string) {
	b.t.Helper()
	want, err := json.Marshal(texts)
	if err != nil {
		b.t.Fatal(err)
	}
	b.until(fmt.Sprintf("the list %q, %s", texts, state), fmt.Sprintf(`JSON.stringify([...document.querySelectorAll("#entries textarea")].map((x) => x.value)) === JSON.stringify(%s) && document.querySelector("#state").textContent.startsWith(%q)`, want, state))
}

// offline cuts a browser off from the network, or connects it again.
func (b *tab) offline(cut bool) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{EmulateOfflineServiceWorker: &cut,
		MatchedNetworkConditions: []*network.Conditions{{Offline: cut, DownloadThroughput: -1, UploadThroughput: -1}}}); err != nil {
		b.t.Fatal(err)
	}
}

// The first visitor creates the namespace without noticing it.
func TestBrowserListBegins(t *testing.T) {
	_, pages := pageOf(t, "-n", "3", "--memory", "64MiB")
	b := openTab(t)
	b.list(pages[0] + "list")
	b.add("milk")
	b.shows("Saved", "milk")
}

// Windows at several nodes see each other's edits, also when the node of one dies. Its page can be loaded again all the same.
func TestBrowserListIsShared(t *testing.T) {
	l, pages := listsOf(t, "-n", "5", "--memory", "64MiB")
	a, b := openTab(t), openTab(t)
	a.list(pages[0] + "list#dinner")
	b.list(pages[3] + "list#dinner")
	a.do("type", js(`document.querySelector("#more input").focus()`), chromedp.KeyEvent("milk"+kb.Enter+"<b>eggs</b>"+kb.Enter))
	beside := a.window()
	beside.list(pages[0] + "list#dinner")
	for _, w := range []*tab{a, b, beside} {
		w.shows("Saved", "milk", "<b>eggs</b>")
	}
	b.edit("milk", "oat milk")
	a.shows("Saved", "oat milk", "<b>eggs</b>")
	a.quiet(false)
	b.quiet(false)

	if r := l.do("kill 0"); !r.OK {
		t.Fatal(r.Error)
	}
	beside.add("bread")
	for _, w := range []*tab{a, b, beside} {
		w.shows("Saved", "oat milk", "<b>eggs</b>", "bread")
	}
	b.add("tea")
	a.shows("Saved", "oat milk", "<b>eggs</b>", "bread", "tea")
	a.do("load the page of the dead node again", chromedp.Reload())
	a.shows("Saved", "oat milk", "<b>eggs</b>", "bread", "tea")
	a.add("rice")
	b.shows("Saved", "oat milk", "<b>eggs</b>", "bread", "tea", "rice")
	a.quiet(true)
	b.quiet(true)
}

// An offline user can keep editing, even after a reload. After reconnecting, both sides converge, and an entry that was overwritten unseen
// can be restored.
func TestBrowserListOffline(t *testing.T) {
	_, pages := listsOf(t, "-n", "3", "--memory", "64MiB")
	a, b := openTab(t), openTab(t)
	a.list(pages[0] + "list")
	a.add("milk")
	b.list(pages[1] + "list")
	b.shows("Saved", "milk")
	eval[bool](a, `navigator.serviceWorker.ready.then(() => true)`) // the page's files are kept
	a.offline(true)
	a.edit("milk", "3 l milk")
	a.add("bread")
	a.shows("Offline: 2 unsaved", "3 l milk", "bread")
	a.do("load it again", chromedp.Reload())
	a.shows("Offline: 2 unsaved", "3 l milk", "bread")
	b.edit("milk", "oat milk")
	b.add("tea")
	b.shows("Saved", "oat milk", "tea")
	a.offline(false)
	a.until("what was replaced", `document.querySelector("#lost").innerText.includes("Your change replaced “oat milk”")`)
	all := eval[string](a, `[...document.querySelectorAll("#entries textarea")].map((x) => x.value).join("|")`)
	if got := strings.Split(all, "|"); len(got) != 3 || got[0] != "3 l milk" {
		t.Errorf("the list is %s", all)
	}
	b.shows("Saved", strings.Split(all, "|")...)
	a.click("Restore")
	want := append([]string{"oat milk"}, strings.Split(all, "|")[1:]...)
	a.shows("Saved", want...)
	b.shows("Saved", want...)
	a.until("nothing more to say", `document.querySelector("#lost").innerText === ""`)
	a.quiet(true)
	b.quiet(false)
}

func TestBrowserListLooks(t *testing.T) {
	_, pages := listsOf(t, "-n", "3", "--memory", "64MiB")
	axe, err := os.ReadFile("../../internal/server/web/page/testdata/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatalf("%v; run npm ci in internal/server/web/page/testdata", err)
	}
	b := openTab(t)
	b.list(pages[0] + "list#looks")
	for _, text := range []string{"milk", "bread, the dark one from the bakery at the corner, and if there is none left, two of the small ones", strings.Repeat("long", 60)} {
		b.add(text)
	}
	b.until("a saved list", `document.querySelectorAll("#entries li").length === 3 && document.querySelector("#state").textContent === "Saved"`)
	for _, width := range []int64{1280, 360} {
		for _, scheme := range []string{"light", "dark"} {
			b.do("resize", chromedp.EmulateViewport(width, 800))
			if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}); err != nil {
				t.Fatal(err)
			}
			if wide := eval[int64](b, "document.documentElement.scrollWidth"); wide > width {
				t.Errorf("the page is %d wide, and the window %d", wide, width)
			}
			b.do("axe", js(string(axe)+"; 0"))
			if found := eval[string](b, `(async () => JSON.stringify((await axe.run()).violations.map((v) => [v.help, v.nodes[0].html])))()`); found != "[]" {
				t.Errorf("%d wide, %s: axe says %s", width, scheme, found)
			}
			b.shoot(fmt.Sprintf("list-%d-%s", width, scheme))
		}
	}
	b.quiet(false)
}
