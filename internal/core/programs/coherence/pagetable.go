package coherence

import (
	"iter"
	"maps"
	"slices"
)

// chunkPages is the number of pages whose records are created together.
const chunkPages = 512

type chunk [chunkPages]pageInfo

// pageTable has the home's record of each page. It stores only the chunks that have been changed.
type pageTable struct {
	count  int
	chunks map[int]*chunk // by page number / chunkPages
	rest   pageInfo       // the record of each page outside the chunks

	// The chunk that was found last. Most accesses are to consecutive pages.
	last       *chunk
	lastNumber int
}

// find returns the chunk of a page, or nil.
func (t *pageTable) find(page int) *chunk {
	if number := page / chunkPages; t.last == nil || number != t.lastNumber {
		t.last = t.chunks[number]
		t.lastNumber = number
	}
	return t.last
}

// get returns the record of a page.
func (t *pageTable) get(page int) pageInfo {
	if c := t.find(page); c != nil {
		return c[page%chunkPages]
	}
	return t.rest
}

// at returns the record of a page for changing it, and creates its chunk if necessary.
func (t *pageTable) at(page int) *pageInfo {
	c := t.find(page)
	if c == nil {
		c = new(chunk)
		for i := range c {
			c[i] = t.rest
		}
		t.chunks[page/chunkPages] = c
	}
	return &c[page%chunkPages]
}

// create creates the chunks of the pages [first, end).
func (t *pageTable) create(first, end int) {
	for page := first - first%chunkPages; page < min(end, t.count); page += chunkPages {
		t.at(page)
	}
}

// extents iterates in ascending order over the parts of the pages [first, end) that are in chunks.
func (t *pageTable) extents(first, end int) iter.Seq2[int, int] {
	var numbers []int
	low, high := first/chunkPages, (end-1)/chunkPages
	if high-low < len(t.chunks) { // try the chunks of the range, or those of the table, whichever are fewer
		for n := low; n <= high; n++ {
			numbers = append(numbers, n)
		}
	} else {
		numbers = slices.Sorted(maps.Keys(t.chunks))
	}

	return func(yield func(int, int) bool) {
		for _, n := range numbers {
			from := max(first, n*chunkPages)
			to := min(end, (n+1)*chunkPages)
			if from < to && t.chunks[n] != nil && !yield(from, to) {
				return
			}
		}
	}
}

// countIf counts the records that satisfy f, among those of the pages [first, end) that are in chunks.
func (t *pageTable) countIf(first, end int, f func(pageInfo) bool) (n int) {
	for from, to := range t.extents(first, end) {
		for _, p := range t.chunks[from/chunkPages][from%chunkPages:][:to-from] {
			if f(p) {
				n++
			}
		}
	}
	return n
}
