//go:build long

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// These tests use the page as people do, in Chromium: go test -tags long ./internal/e2e -run TestBrowser.

// tab is a tab of a browser of its own.
type tab struct {
	t   *testing.T
	ctx context.Context

	mu      sync.Mutex // guards what follows
	console []string   // what the page and the browser complained of
}

// pagePatience is how long something may take on a busy machine.
const pagePatience = time.Minute

func openTab(t *testing.T) *tab {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.WindowSize(1400, 900), chromedp.StartTimeout(pagePatience))
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &tab{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, b.hear); err != nil {
		t.Fatalf("start a browser: %v", err)
	}
	if _, err := chromedp.Call(ctx, log.Enable, cdp.Empty{}); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *tab) hear(event any) {
	said := ""
	switch e := event.(type) {
	case *runtime.EventConsoleAPICalled:
		said = fmt.Sprintf("%s with %d arguments", e.Type, len(e.Args))
	case *runtime.EventExceptionThrown:
		said = e.ExceptionDetails.Text
		if x := e.ExceptionDetails.Exception; x != nil {
			said += " " + x.Description
		}
	case *log.EventEntryAdded:
		said = e.Entry.Text + " " + e.Entry.URL
	default:
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.console = append(b.console, said)
}

type step = chromedp.Action[chromedp.Void]

func (b *tab) do(what string, steps ...step) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, pagePatience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatalf("%s: %v\n%s", what, err, b.text())
	}
}

// text returns the page's text, for error messages.
func (b *tab) text() string {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return text
}

// until waits for an expression of JavaScript to become true, also while the page goes elsewhere.
func (b *tab) until(what, expression string) {
	b.t.Helper()
	deadline := time.Now().Add(pagePatience)
	for {
		ok, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](expression))
		if ok {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatalf("there is not %s (%v): %s\n%s", what, err, expression, b.text())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// eval is the value of an expression.
func eval[T any](b *tab, expression string) T {
	b.t.Helper()
	v, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		b.t.Fatalf("%.200s: %v\n%s", expression, err, b.text())
	}
	return v
}

func js(expression string) step { return chromedp.Evaluate[chromedp.Void](expression) }

const isLive = `document.querySelector("#link-state[data-live]") !== null`

func (b *tab) open(url string) {
	b.t.Helper()
	b.do("open "+url, chromedp.Navigate(url))
	b.until("a first picture", isLive)
}

// quiet fails if the browser console has messages. With dead set, it tolerates failed requests to dead nodes.
func (b *tab) quiet(dead bool) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, line := range b.console {
		if !dead || !strings.Contains(line, "net::ERR") {
			b.t.Errorf("the console says: %s", line)
		}
	}
	b.console = nil
}

// click clicks the button with these words, once it can be clicked.
func (b *tab) click(words string) {
	b.t.Helper()
	find := fmt.Sprintf(`[...document.querySelectorAll("button")].find((x) => x.innerText.trim().startsWith(%q) && !x.disabled && x.offsetParent)`, words)
	b.until("a button "+words, "Boolean("+find+")")
	b.do("click "+words, js(find+".click()"))
}

// shoot saves a screenshot in the directory DMALLOC_SHOTS, if that is set.
func (b *tab) shoot(name string) {
	b.t.Helper()
	if dir := os.Getenv("DMALLOC_SHOTS"); dir != "" {
		png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644)
		}
		if err != nil {
			b.t.Fatal(err)
		}
	}
}

// leaderOf is an expression for the node that leads a company in the page's table, -1 if none does.
func leaderOf(company string) string {
	return fmt.Sprintf(`(() => { const row = [...document.querySelectorAll(".matrix tbody tr")].find((r) => r.cells[0].innerText === %q);
		return row ? [...row.cells].findIndex((c) => c.classList.contains("leads")) - 1 : -2; })()`, company)
}

// pageOf starts a cluster and gives its nodes' addresses.
func pageOf(t *testing.T, args ...string) (*live, []string) {
	t.Helper()
	l := start(t, args...)
	var pages []string
	for _, n := range l.do("nodes").Nodes {
		pages = append(pages, "http://"+n.HTTP+"/")
	}
	return l, pages
}

func TestBrowserBreaksAndHeals(t *testing.T) {
	l, pages := pageOf(t, "-n", "5", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[4])
	t.Logf("the first picture came %.0f ms after opening", eval[float64](b, `performance.getEntriesByName("picture")[0].startTime`))

	leader := eval[int](b, leaderOf("1"))
	if leader < 0 || leader > 2 {
		t.Fatalf("node %d leads company 1\n%s", leader, b.text())
	}
	if !eval[bool](b, `[...document.querySelectorAll("button.breaks")].every((x) => x.disabled)`) {
		t.Error("something can be broken before that is switched on")
	}
	b.do("switch on", chromedp.Click("#power"), js(fmt.Sprintf(`document.querySelector('[data-node="%d"]').dispatchEvent(new MouseEvent("click", {bubbles: true}))`, leader)))
	b.click("Kill")
	b.until("another leader of company 1", fmt.Sprintf("%s >= 0 && %s !== %d", leaderOf("1"), leaderOf("1"), leader))
	b.until("the dead node", fmt.Sprintf(`document.querySelector('[data-node="%d"]').classList.contains("dead")`, leader))
	b.click("Revive")
	b.until("the node is back", fmt.Sprintf(`document.querySelector('[data-node="%d"]').classList.contains("alive")`, leader))

	b.do("choose a link", js(`document.querySelector('[data-node="3"]').dispatchEvent(new MouseEvent("click", {bubbles: true}))`))
	b.until("node 3 is chosen", `document.querySelector("#of-node select").value === "3"`)
	b.do("the other end", js(`{ const other = document.querySelector("#of-link select"); other.value = "4"; other.dispatchEvent(new Event("change")); }`)) // at once, as a hand does it
	b.do("cut", js(`document.querySelector("#of-link button:last-of-type").click()`))
	b.until("a cut link", `[...document.querySelectorAll(".link.cut title")].some((x) => x.textContent === "link 3-4: cut")`)
	b.click("Heal all")
	b.until("no cut link", `document.querySelectorAll(".link.cut").length === 0`)
	if a := l.do("faults"); !a.OK {
		t.Error(a.Error)
	}
	b.quiet(false)
}

// The page fails over to another node when its own is killed, and keeps its view.
func TestBrowserMovesToALivingNode(t *testing.T) {
	l, pages := pageOf(t, "-n", "5", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[0] + "#node=3&tables=1&theme=dark")
	// Advancing the page's clock stands for a node that has stopped sending updates.
	b.do("age the state", js(`{ let ms = performance.now(); performance.now = () => (ms += 2000); }`))
	b.until("an unknown health", `document.querySelector("#health").innerText.includes("unknown") && document.querySelector("#words").innerText.startsWith("as of ")`)
	if a := l.do("kill 0"); !a.OK {
		t.Fatal(a.Error)
	}
	b.until("another address", fmt.Sprintf("location.href !== %q && location.hash === '' && %s", pages[0], isLive))
	if got := eval[string](b, `document.querySelector("#of-node select").value + document.documentElement.dataset.theme + document.querySelector("#tables").ariaPressed`); got != "3darktrue" {
		t.Errorf("the view is %s", got)
	}
	b.quiet(true)

	// With one node left, the page says what would help.
	at := eval[string](b, "location.href")
	for i, page := range pages {
		if i > 0 && page != at {
			if a := l.do("kill %d --yes", i); !a.OK {
				t.Fatal(a.Error)
			}
		}
	}
	b.open(at)
	t.Logf("with 4 of 5 nodes dead the first picture came after %.0f ms", eval[float64](b, `performance.getEntriesByName("picture")[0].startTime`))
	b.until("what to revive", `document.querySelector("#health").innerText.includes("unavailable") && /revive \d/.test(document.querySelector("#words").innerText)`)
	b.quiet(true)
}

// Without a mouse: from the top of the page to a killed node.
func TestBrowserByKeyboard(t *testing.T) {
	_, pages := pageOf(t, "-n", "3", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[0])
	tabTo := func(what, selector string) {
		t.Helper()
		for range 60 {
			b.do("Tab", chromedp.KeyEvent(kb.Tab))
			if eval[bool](b, fmt.Sprintf("document.activeElement.matches(%q)", selector)) {
				if !eval[bool](b, `document.activeElement.matches(":focus-visible")`) {
					t.Errorf("%s does not show that it has the focus", what)
				}
				return
			}
		}
		t.Fatalf("Tab does not lead to %s\n%s", what, b.text())
	}
	tabTo("a node", ".node")
	b.do("the next node", chromedp.KeyEvent(kb.ArrowRight))
	b.until("node 1 has the focus", `document.activeElement.dataset.node === "1" && document.activeElement.ariaPressed === "true"`)
	b.do("k before the switch", chromedp.KeyEvent("k"))
	tabTo("the switch", "#power")
	b.do("switch on", chromedp.KeyEvent(" "))
	b.until("it is on", `document.querySelector("#power").ariaChecked === "true"`)
	if state := eval[string](b, `document.querySelector('[data-node="1"]').getAttribute("class")`); !strings.Contains(state, "alive") {
		t.Errorf("k did something while the switch was off: %s", state)
	}
	b.do("kill", chromedp.KeyEvent("k"))
	b.until("node 1 is dead, or the page asks first", `document.querySelector('[data-node="1"]').classList.contains("dead") || document.querySelector("#confirm").open`)
	tabTo("time", "#time")
	b.do("back in time", chromedp.KeyEvent(kb.ArrowLeft), chromedp.KeyEvent(kb.PageDown))
	b.until("the past", `document.body.classList.contains("past") && /ago/.test(document.querySelector("#time").getAttribute("aria-valuetext"))`)
	b.quiet(false)
}

func TestBrowserLooks(t *testing.T) {
	l, pages := pageOf(t, "-n", "5", "--memory", "64MiB")
	axe, err := os.ReadFile("../../internal/server/web/page/testdata/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatalf("%v; run npm ci in internal/server/web/page/testdata", err)
	}
	b := openTab(t)
	run := func(lines ...string) {
		for _, line := range lines {
			if a := l.do("%s", line); !a.OK {
				t.Fatal(line, a.Error)
			}
		}
	}
	accessible := func(name string) {
		var found []struct {
			ID, Impact, Help string
			Nodes            []struct{ HTML string }
		}
		b.do("axe", js(string(axe)+"; 0"))
		raw := eval[string](b, `(async () => JSON.stringify((await axe.run()).violations))()`)
		if err := json.Unmarshal([]byte(raw), &found); err != nil {
			t.Fatal(err)
		}
		for _, v := range found {
			t.Errorf("%s: axe says %s: %s (%s): %.300s", name, v.Impact, v.Help, v.ID, v.Nodes[0].HTML)
		}
	}

	// The page notices new tables and namespaces. Listing their keys needs every company, so this comes before the faults.
	b.open(pages[0])
	run("m 100k", "kv table notes text any", `kv put notes a/b {"text":"<b>milk"}`, "ns add todo", `doc add todo/list {"text":"eggs"}`)
	b.until("the table and the namespace", `[...document.querySelectorAll("#data .row button")].map((x) => x.innerText).join() === "notes,todo"`)
	for _, words := range [][3]string{{"notes", "a/b", "<b>milk"}, {"todo", "list", "eggs"}} {
		b.click(words[0])
		b.click(words[1])
		b.until("the value of "+words[1], fmt.Sprintf(`document.querySelector("#data pre")?.innerText.includes(%q)`, words[2]))
	}
	if got := eval[string](b, `[...document.querySelectorAll("#links a")].map((a) => a.pathname).join()`); got != "/list,/openapi.json" {
		t.Errorf("the links lead to %s", got)
	}
	accessible("documents")
	b.do("leave", chromedp.Navigate("about:blank"))

	run("kill 4", "slow 0 1 50ms", "drop 1 2 10%", "partition 0|3")
	for _, c := range []struct {
		name   string
		width  int64
		scheme string
		view   string
	}{
		{"light", 1366, "light", ""},
		{"dark", 1400, "dark", "#on=1"},
		{"phone", 400, "light", "#on=1"},
		{"dark phone", 400, "dark", "#tables=1"},
		{"200 % of 1280", 640, "light", "#tables=1&on=1"},
	} {
		b.do(c.name, chromedp.Navigate("about:blank"), chromedp.EmulateViewport(c.width, 900))
		if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: c.scheme}}}); err != nil {
			t.Fatal(err)
		}
		b.open(pages[0] + c.view)
		b.until("faults", `document.querySelectorAll(".faults li").length > 2`)
		const clipped = `{ const all = document.querySelector("#figure svg").getBoundingClientRect();
			[...document.querySelectorAll("#figure tspan")].filter((x) => x.getBoundingClientRect().left < all.left || x.getBoundingClientRect().right > all.right).map((x) => x.textContent).join(); }`
		if got := eval[string](b, clipped); got != "" {
			t.Errorf("%s: labels are cut off: %s", c.name, got)
		}
		if wide := eval[int64](b, "document.documentElement.scrollWidth"); wide > c.width {
			t.Errorf("%s: the page is %d wide, and the window %d", c.name, wide, c.width)
		}
		accessible(c.name)
		b.shoot(strings.ReplaceAll(c.name, " ", "-"))
	}
	b.quiet(false)
}

func TestBrowserAsksForToken(t *testing.T) {
	tokens := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(tokens, []byte("secret\nlist documents:todo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, pages := pageOf(t, "-n", "3", "--memory", "64MiB", "--token-file", tokens)
	b := openTab(t)
	b.do("open", chromedp.Navigate(pages[0]))
	b.until("the question", `document.querySelector("#ask-token").open`)
	b.do("a wrong token", chromedp.SendKeys("#token", "wrong"+kb.Enter))
	b.until("its refusal", `document.querySelector("#token-error").innerText.includes("not valid")`)
	b.do("a token for documents only", chromedp.SendKeys("#token", "list"+kb.Enter))
	b.until("its refusal", `document.querySelector("#token-error").innerText.includes("documents:todo")`)
	b.do("the token", chromedp.SendKeys("#token", "secret"+kb.Enter))
	b.until("a picture", isLive)
	b.do("again", chromedp.Reload())
	b.until("the tab keeps the token", isLive)
	b.do("another tab's token", js("sessionStorage.clear()"), chromedp.Navigate("about:blank"))
	b.open(pages[0] + "#token=secret")
	if at := eval[string](b, "location.href + document.body.innerText"); strings.Contains(at, "secret") {
		t.Errorf("the token can be read: %s", at)
	}
	for _, line := range b.console { // the browser notes each refusal by itself
		if !strings.Contains(line, "401") && !strings.Contains(line, "403") {
			t.Errorf("the console says: %s", line)
		}
	}
}

// A saved page opens without a server, and text that looks like HTML is escaped.
func TestBrowserSaves(t *testing.T) {
	_, pages := pageOf(t, "-n", "3", "--memory", "64MiB")
	b := openTab(t)
	dir := t.TempDir()
	if _, err := chromedp.CallBrowser(b.ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir}); err != nil {
		t.Fatal(err)
	}
	b.open(pages[0])
	b.click("Save")
	var saved string
	for deadline := time.Now().Add(pagePatience); saved == ""; time.Sleep(50 * time.Millisecond) {
		if files, _ := filepath.Glob(filepath.Join(dir, "*.html")); len(files) == 1 {
			saved = files[0]
		} else if time.Now().After(deadline) {
			t.Fatalf("no file: %v", files)
		}
	}
	text, err := os.ReadFile(saved)
	if err != nil {
		t.Fatal(err)
	}
	// The same file, in which everything that a cluster says looks like HTML.
	evil := `<img src=x onerror=document.title="pwned"></script><script>document.title="pwned"</script>"'` + strings.Repeat("long", 200)
	const begin, end = `id="recording">`, `</script>`
	head, rest, _ := strings.Cut(string(text), begin)
	data, tail, _ := strings.Cut(rest, end)
	var moments []map[string]map[string]any
	if err := json.Unmarshal([]byte(data), &moments); err != nil {
		t.Fatal(err)
	}
	state := moments[0]["state"]
	state["verdict"], state["warnings"] = evil, []string{evil}
	state["events"] = []map[string]any{{"id": 1, "at_ms": 1, "kind": evil, "text": evil}}
	state["faults"] = []map[string]any{{"id": 1, "kind": evil, "fault": evil}}
	node, company := state["nodes"].([]any)[0].(map[string]any), state["companies"].([]any)[1].(map[string]any)
	node["host"], node["state"], node["http"], company["why"] = evil, evil, evil, evil
	bad, err := json.Marshal(moments[:1]) // which escapes <
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "bad.html"), []byte(head+begin+string(bad)+end+tail), 0o644); err != nil {
		t.Fatal(err)
	}
	b.quiet(false)
	for _, name := range []string{filepath.Base(saved), "bad.html"} {
		b.do("open "+name, chromedp.Navigate("file://"+filepath.Join(dir, name)))
		b.until("the recording", `document.querySelector("#link-state").innerText.startsWith("recorded") && document.querySelectorAll("#figure .node").length === 3`)
		if eval[bool](b, `document.title.includes("pwned") || document.querySelectorAll("img").length > 0 || document.documentElement.scrollWidth > innerWidth`) {
			t.Errorf("%s: the page believed the cluster's words\n%s", name, b.text())
		}
		b.quiet(false)
	}
}
