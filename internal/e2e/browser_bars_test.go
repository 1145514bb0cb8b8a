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
	b.do("click b", chromedp.Click(".segment.block"))
	b.until("the block b", `document.querySelector("#found").innerText.startsWith("0x500000001080, 64 bytes")`)

	l.must("m 450k")
	b.until("marks for the three small ranges", `document.querySelectorAll(".strip .pointer").length === 3`)
	b.until("the mark in the legend", `document.querySelector("#space-legend").innerText.includes("tiny")`)
	b.quiet(false)
}
