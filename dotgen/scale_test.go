package dotgen

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dmalloc/block"
	"dmalloc/message"
)

// typed returns a heap in which company 1 has blocks of the given sizes. A negative size is a block that was freed.
func typed(nodes int, sizes ...int) Heap {
	var all []message.Allocation
	next := message.Addr(message.HeapBase + message.PageSize)
	for _, size := range sizes {
		if size > 0 {
			all = append(all, message.Allocation{Address: next, Size: uint64(size), State: message.Allocated})
		}
		next += message.Addr(block.Footprint(uint64(max(size, -size))))
	}
	h := Heap{State: cluster(nodes, nil)}
	h.Maps = filled(&h.State, 0)
	maps.Copy(h.Maps, mapsOf(all))
	return h
}

// placed is a graph node where Graphviz has put it.
type placed struct {
	id, label string
	top       edge
}

// layOut returns the boxes of a graph, in order, and the shapes behind them.
func layOut(t *testing.T, text string) (boxes []placed, shapes []shape) {
	var graph struct {
		Objects []struct{ ID, Label, Pos, Width, Height string }
	}
	if err := json.Unmarshal([]byte(render(t, text, "json0")), &graph); err != nil {
		t.Fatal(err)
	}
	for _, o := range graph.Objects {
		if !strings.Contains(o.ID, "_0x") {
			continue
		}
		var x, y, width, height float64
		if _, err := fmt.Sscan(strings.ReplaceAll(o.Pos, ",", " ")+" "+o.Width+" "+o.Height, &x, &y, &width, &height); err != nil {
			t.Fatalf("the position of %+v: %v", o, err)
		}
		boxes = append(boxes, placed{o.ID, o.Label, edge{left: x - 36*width, right: x + 36*width, y: y + 36*height}})
	}

	for _, found := range regexp.MustCompile(`P 4 ([-\d. ]+)`).FindAllStringSubmatch(text, -1) {
		var s shape
		_, err := fmt.Sscan(found[1], &s.top.left, &s.top.y, &s.top.right, &s.top.y, &s.bottom.right, &s.bottom.y, &s.bottom.left)
		if err != nil {
			t.Fatalf("the shape %s: %v", found[0], err)
		}
		shapes = append(shapes, s)
	}
	return boxes, shapes
}

// funnelOf returns the shape that ends on the top of a box.
func funnelOf(t *testing.T, box placed, shapes []shape) shape {
	t.Helper()
	near := func(a, b float64) bool { return math.Abs(a-b) <= 1.5 }
	i := slices.IndexFunc(shapes, func(s shape) bool {
		return near(s.bottom.left, box.top.left) && near(s.bottom.right, box.top.right) && near(s.bottom.y, box.top.y)
	})
	if i < 0 {
		t.Fatalf("no funnel ends on %s, which Graphviz has put at %+v", box.id, box.top)
	}
	return shapes[i]
}

// DOTGEN5, in the layout that Graphviz computes.
func TestFunnelsJoinBoxesToTheirAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		sizes []int
		bar   int
	}{
		"best fit":         {[]int{-128, 32, 48, -16, 32}, 512},
		"tiny beside huge": {[]int{16, -16, 16, 450 << 10, 16}, 512 << 10},
		"several lines":    {slices.Repeat([]int{100, -200, 48}, 6), 3 << 10},
	} {
		for _, nodes := range []int{1, 5, 20} {
			t.Run(name+"/"+strconv.Itoa(nodes), func(t *testing.T) {
				boxes, shapes := layOut(t, DrawHeap(typed(nodes, c.sizes...)))
				if len(boxes) < len(c.sizes) {
					t.Fatalf("%d boxes, want one for each of %d ranges", len(boxes), len(c.sizes))
				}

				scale := sheetWidth / float64(c.bar)
				left := float64(sheetLeft)
				for i, size := range c.sizes {
					right := left + scale*float64(block.Footprint(uint64(max(size, -size))))
					if top := funnelOf(t, boxes[i], shapes).top; math.Abs(top.left-left) > 0.1 || math.Abs(top.right-right) > 0.1 {
						t.Errorf("%s is joined to %.1f to %.1f on the bar, want %.1f to %.1f", boxes[i].id, top.left, top.right, left, right)
					}
					if want := `hole\n` + message.SizeText(block.Footprint(uint64(-size))); size < 0 && !strings.HasPrefix(boxes[i].label, want) {
						t.Errorf("%s says %q, want %q", boxes[i].id, boxes[i].label, want)
					}
					left = right
				}
			})
		}
	}
}

func TestFunnelsMeetTheBoxesOfSectionsSideBySide(t *testing.T) {
	s := cluster(8, nil)
	var all []message.Allocation
	for id := range message.CompanyID(8) {
		all = append(all, message.Allocation{Address: (id + 1).Base() + message.PageSize, Size: 16 << id, State: message.Allocated})
	}
	boxes, shapes := layOut(t, DrawHeap(Heap{State: s, Maps: mapsOf(all)}))
	boxes = slices.DeleteFunc(boxes, func(b placed) bool { return strings.HasPrefix(b.id, "top_") })
	if len(boxes) != len(all) {
		t.Fatalf("%d boxes, want %d", len(boxes), len(all))
	}
	for _, box := range boxes {
		funnelOf(t, box, shapes)
	}
}

func TestLargerBlockHasTheWiderBox(t *testing.T) {
	boxes, _ := layOut(t, DrawHeap(typed(5, 16, 450<<10)))
	width := func(b placed) float64 { return b.top.right - b.top.left }
	if small, large := width(boxes[0]), width(boxes[1]); large < 2*small {
		t.Errorf("the box of 450 KiB is %.0f points wide, want at least twice the %.0f of 16 bytes", large, small)
	}
}

func TestUnusedSpaceDoesNotNarrowTheHoles(t *testing.T) {
	boxes, _ := layOut(t, DrawHeap(typed(1, -128, 32, 48, -16, 32)))
	width := func(b placed) float64 { return b.top.right - b.top.left }
	if large, small := width(boxes[0]), width(boxes[3]); large < 1.2*small {
		t.Errorf("the hole of 128 bytes is %.0f points wide, want clearly more than the %.0f of 16 bytes", large, small)
	}
}

func TestLegendExplainsEveryFill(t *testing.T) {
	fill := regexp.MustCompile(`(?:fillcolor="|BGCOLOR="|C \d+ -)(#[0-9a-f]{6}|white)`)
	all := screens()
	all["heap-odd"] = pictures()["allocations"]
	for name, text := range all {
		if !strings.HasPrefix(name, "heap-") {
			continue
		}
		header, rest, _ := strings.Cut(text, `id="company_`)
		for _, found := range fill.FindAllStringSubmatch(rest, -1) {
			if !strings.Contains(header, `COLOR="`+found[1]+`"`) {
				t.Errorf("%s uses %s, which its legend lacks", name, found[1])
				break
			}
		}
	}
}

// A label that outgrew its box would make Graphviz warn, which render does not tolerate.
func TestOddLabelsFitTheirBoxes(t *testing.T) {
	for _, blocks := range []int{3, 25, 200} {
		h := typed(5, slices.Repeat([]int{16}, blocks)...)
		for i, name := range []string{strings.Repeat("日本語", 20), nasty + nasty, strings.Repeat("W", 200)} {
			h.Maps[1].Ranges[i].Name = name
		}
		render(t, DrawHeap(h), "xdot")
	}
}

func TestEmptyCompaniesOfALargeClusterLeaveSpaceForTheOthers(t *testing.T) {
	text := DrawHeap(typed(20, 100, -100, 100))
	if n := strings.Count(text, `id="empty_`); n != 19 {
		t.Errorf("%d companies are drawn as empty, want 19", n)
	}
	for _, found := range regexp.MustCompile(`(?:fontsize=|POINT-SIZE=")(\d+)`).FindAllStringSubmatch(text, -1) {
		if size, _ := strconv.Atoi(found[1]); size < 12 {
			t.Errorf("a font of %d points, want at least 12", size)
		}
	}
}

// demoLike returns a heap like that of `demo`: some companies have named blocks of text, with a hole among them.
func demoLike(nodes, companies, blocks int) Heap {
	var all []message.Allocation
	for id := range message.CompanyID(companies) {
		for i := range blocks + 1 {
			if i != 2 {
				address := (id + 1).Base() + message.PageSize + message.Addr(160*i)
				all = append(all, message.Allocation{Address: address, Size: 160, State: message.Allocated})
			}
		}
	}

	h := typed(nodes)
	for id, m := range mapsOf(all) {
		for i := range m.Ranges {
			if r := &m.Ranges[i]; r.IsBlock() {
				r.Name = "demo-" + strconv.Itoa(10+i)
				r.Head = []byte("elm v1: and more")
			}
		}
		h.Maps[id] = m
	}
	return h
}

func TestCrowdedHeapCutsPreviewsToKeepOneLineOfBoxes(t *testing.T) {
	for _, c := range []struct{ nodes, companies, blocks int }{{5, 5, 9}, {20, 7, 6}} {
		text := DrawHeap(demoLike(c.nodes, c.companies, c.blocks))
		render(t, text, "xdot")
		if got, want := strings.Count(text, "160 B<BR/>&quot;elm v"), c.companies*c.blocks; got != want {
			t.Errorf("%d nodes: %d boxes show their size above their first bytes, want %d", c.nodes, got, want)
		}
		if lines := strings.Count(text, "[fontsize="); lines != c.companies {
			t.Errorf("%d nodes: %d lines of boxes, want one for each of %d companies", c.nodes, lines, c.companies)
		}
	}
}

func TestPaddingIsExact(t *testing.T) {
	text := DrawHeap(typed(1, 100, 5000, 450<<10))
	for _, want := range []string{"100 B + 12 B pad", "5000 B + 3192 B pad", "450 KiB + 2 KiB pad"} {
		if !strings.Contains(text, want) {
			t.Errorf("no box says %q", want)
		}
	}
}
