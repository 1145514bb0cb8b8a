package dotgen

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

// afterFrees is a heap of equal blocks in one company, in which every third one was freed.
func afterFrees(nodes, blocks int, broken map[int]string) Heap {
	var all []message.Allocation
	for i := range blocks {
		if i%3 != 2 {
			all = append(all, message.Allocation{Address: message.HeapBase + 4096 + message.Addr(112*i), Size: 100, State: message.Allocated})
		}
	}
	return Heap{State: cluster(nodes, broken), Maps: mapsOf(all)}
}

func TestEveryHoleIsDrawn(t *testing.T) {
	for _, nodes := range []int{1, 5, 20} {
		text := DrawHeap(afterFrees(nodes, 300, nil))
		if holes, blocks := strings.Count(text, `id="free_`), strings.Count(text, `id="block_`); holes != 99 || blocks != 200 {
			t.Errorf("%d nodes: %d holes and %d blocks are drawn, want 99 and 200", nodes, holes, blocks)
		}
	}
	if text := DrawHeap(afterFrees(5, 3000, nil)); !strings.Contains(text, "2000 blocks, 999 holes") {
		t.Errorf("merged holes are not counted:\n%s", text)
	}
}

// xdot fits the first drawing into its window, with a margin of 12 pixels, and keeps that zoom.
func TestGrowingHeapKeepsItsSize(t *testing.T) {
	size := func(in Heap) (x, y float64) {
		text := DrawHeap(in)
		if strings.Contains(text, "layout=") {
			t.Error("the graph asks for a layout")
		}
		if _, err := fmt.Sscanf(render(t, text, "plain"), "graph 1 %f %f", &x, &y); err != nil {
			t.Fatal(err)
		}
		return x * 72, y * 72
	}
	for _, nodes := range []int{5, 20} {
		width, height := size(afterFrees(nodes, 0, nil))
		for _, blocks := range []int{1, 20, 36, 50, 300, 3000} {
			in := afterFrees(nodes, blocks, map[int]string{0: "dead", 1: "paused"})
			in.State.Verdict = strings.Repeat("a long verdict ", 100)
			spread := Heap{State: in.State, Maps: filled(&in.State, blocks)}
			for _, in := range []Heap{in, spread} {
				if x, y := size(in); x > width+12 || y > height+12 {
					t.Errorf("%d nodes, %d blocks: %.0f x %.0f points, but the empty heap has %.0f x %.0f", nodes, blocks, x, y, width, height)
				}
			}
		}
	}
}

func TestOnlyUnavailableIsRed(t *testing.T) {
	for _, blocks := range []int{5, 300} {
		degraded := DrawHeap(afterFrees(5, blocks, map[int]string{0: "dead"}))
		if strings.Contains(degraded, inkRed) || strings.Contains(degraded, fillRed) || !strings.Contains(degraded, fillWarn) {
			t.Errorf("a company that works:\n%s", degraded)
		}
		if down := DrawHeap(afterFrees(5, blocks, map[int]string{0: "dead", 1: "dead"})); !strings.Contains(down, fillRed) {
			t.Errorf("an unavailable company:\n%s", down)
		}
	}
}

func TestPreview(t *testing.T) {
	for head, want := range map[string]string{
		"hello world\x00\x00\x00\x00\x00": `"hello world"`,
		"0123456789abcdef":                `"0123456789abcdef"…`,
		"apple v1:       ":                `"apple v1:"…`,
		"日本語のテキスト"[:16]:                   `"日本語のテ"…`,
		"*" + strings.Repeat("\x00", 15):  "2a 00…",
		strings.Repeat("\x00", 16):        "",
		"\x1b[31mred, no escape"[:16]:     "1b 5b 33 31 6d 72…",
		"\xff":                            "ff…",
	} {
		if got := preview([]byte(head), 100); got != want {
			t.Errorf("preview(%q) = %s, want %s", head, got, want)
		}
	}
}

func TestSmallHeapShowsBytesInEveryCompany(t *testing.T) {
	for _, nodes := range []int{1, 5, 20} {
		var all []message.Allocation
		for i := range 30 {
			all = append(all, message.Allocation{Address: message.CompanyID(1+i%nodes).Base() + 4096 + message.Addr(i/nodes*16), Size: 16, State: message.Allocated})
		}
		if n := strings.Count(DrawHeap(Heap{State: cluster(nodes, nil), Maps: mapsOf(all)}), "c{d}"); n != len(all) {
			t.Errorf("%d nodes: the bytes of %d blocks are shown, want %d", nodes, n, len(all))
		}
	}
}

// A heading refers to the last change only in terms that the boxes show, and only if that change has the blue border.
func TestHeadingNamesTheLastChange(t *testing.T) {
	const first message.Addr = message.HeapBase + 4096
	for _, row := range []struct {
		blocks     int
		name       string
		superseded bool
		want       string
	}{
		{blocks: 3, name: "apple", want: "last: write " + first.String()},
		{blocks: 200, name: "apple", want: "last: write apple"},
		{blocks: 200, want: "last: write;"},
		{blocks: 3, superseded: true},
	} {
		in := afterFrees(1, row.blocks, nil)
		m := in.Maps[1]
		m.Last = heapmap.Change{Operation: "write", Address: first}
		m.Ranges[0].Name = row.name
		m.Superseded = row.superseded
		in.Maps[1] = m

		text := DrawHeap(in)
		if !strings.Contains(text, row.want) || strings.Contains(text, "last: ") == row.superseded {
			t.Errorf("the heading is not as in %+v:\n%s", row, text)
		}
	}
}
