//go:build long

package e2e

import (
	"testing"

	"github.com/chromedp/chromedp"
)

// The page draws a heap that was typed by hand to scale, points out a tiny block, and looks up the block that is clicked.
func TestBrowserDrawsTheHeapToScale(t *testing.T) {
	l, pages := pageOf(t, "-n", "1", "--companies", "1", "--memory", "64MiB")
	for _, line := range []string{"m 128 as a", "m 64 as b", "m 16 as c", "f a"} {
		l.must(line)
	}
	b := openTab(t)
	b.open(pages[0])

	const widths = `[...document.querySelectorAll(".strip .whole")].map((x) => x.getAttribute("width")).join()`
	b.until("128, 64 and 16 bytes of 512", widths+` === "25%,12.5%,3.125%"`)
	b.until("the size of the hole", `document.querySelector(".segment.hole text").textContent === "128 B"`)
	b.until("a size without its unit on the narrow block",
		`[...document.querySelectorAll(".segment.block text")].map((x) => x.textContent).join() === "64 B,16"`)
	b.do("click b", chromedp.Click(".segment.block"))
	b.until("the block b", `document.querySelector("#found").innerText.startsWith("0x500000001080, 64 bytes")`)

	// The large block begins on a page boundary, which leaves a second hole before it.
	l.must("m 450k")
	const marked = `[...document.querySelectorAll(".strip .pointer title")].map((x) => x.textContent.split(": ")[1]).join("; ")`
	b.until("marks for the four small ranges", marked+` === "hole, 128 B; block, 64 B; block, 16 B; hole, 3.8 KiB"`)
	b.until("the mark in the legend", `document.querySelector("#space-legend").innerText.includes("too narrow to see")`)
	b.quiet(false)
}

// In a large cluster, the bars of the companies in use come first, where they are seen without scrolling.
func TestBrowserListsEmptyCompaniesLast(t *testing.T) {
	l, pages := pageOf(t, "-n", "1", "--companies", "7", "--memory", "64MiB")
	for _, line := range []string{"m 16 as a", "m 16 as b", "f a"} {
		l.must(line)
	}
	b := openTab(t)
	b.open(pages[0])

	const order = `[...document.querySelectorAll("#space .window")].map((x) => x.dataset.company).join()`
	b.until("company 2 before the empty ones", order+` === "2,1,3,4,5,6,7"`)
	b.quiet(false)
}
