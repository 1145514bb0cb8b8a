package dotgen

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// label is what the allocations graph says about a range.
type label struct {
	kind    string       // the prefix of its id
	address message.Addr // the address that users see; for a part of a spanning allocation, not where it is stored
	what    string       // its name or its kind, in words; empty for an ordinary block without a name
	size    string
	part    string // its place in an allocation that spans companies, such as "part 2/3"
	fill    string // the background colour
}

func (l label) id() string { return l.kind + "_" + l.address.String() }

// describe labels a range. parts are the blocks of its allocation, if that spans companies and its first block is known.
func describe(r *heapmap.Range, company message.CompanyID, parts []message.Block) label {
	switch {
	// A free range that counts no holes is the space after the last block (section.top). Its size is omitted, because the
	// company's capacity limits how much of it can be used.
	case r.IsHole() && r.Holes == 0:
		return label{kind: "top", address: r.Address, what: "free", fill: white}
	case r.IsHole():
		return label{kind: "free", address: r.Address, what: "free", size: short(r.Length), fill: white}
	case r.IsArena():
		return label{kind: "tables", address: r.Address, what: "tables", size: short(r.Length), fill: fillTable}
	case r.IsReserved():
		return label{kind: "reserved", address: r.Address, what: "reserved", size: short(r.Length), fill: fillGone}
	case !r.IsBlock():
		return describeMerged(r)
	}

	l := label{
		kind:    "block",
		address: r.Address,
		what:    r.Name,
		size:    short(r.BlockBytes),
		fill:    shade(r.BlockBytes),
	}
	if r.Home != 0 { // the block belongs to an allocation that spans companies, and starts at r.Home
		l.kind = "part"
		l.part = "part"
		l.fill = fillSpan
		if i := slices.IndexFunc(parts, func(b message.Block) bool { return b.Company == company }); i >= 0 {
			l.kind = "block"
			l.address = parts[i].Address
			l.part = fmt.Sprintf("part %d/%d", i+1, len(parts))
		}
		l.what = strings.TrimSpace(l.part + " " + r.Name)
	}
	if r.State == message.Freeing {
		l.what = "freeing"
		l.fill = fillGone
	}
	return l
}

// describeMerged labels a range that stands for several neighboring ones, which were merged to fit the picture.
func describeMerged(r *heapmap.Range) label {
	l := label{
		kind:    "block",
		address: r.Address,
		what:    plural.Count(r.Blocks, "block"),
		size:    short(r.BlockBytes),
		fill:    shade(r.BlockBytes),
	}
	if r.Holes > 0 {
		l.size += ", " + plural.Count(r.Holes, "hole")
	}
	if r.ArenaBytes > 0 {
		l.size += ", tables"
	}
	l.what += ":"
	return l
}

// details returns the lines below the address in a range's box: at most three.
func (l label) details(r *heapmap.Range) []string {
	switch {
	case l.kind == "top":
		return []string{"free from here on"}
	case r.IsArena():
		return []string{l.size, "tables and documents"}
	case !r.IsBlock():
		return []string{message.SizeText(r.Length), l.what}
	}
	lines := []string{message.SizeText(r.BlockBytes)}
	if l.part != "" {
		lines[0] = l.size + ", " + l.part
	} else if r.Length > r.BlockBytes && r.Length < 1<<20 { // show the padding, unless the numbers are too long for the box
		lines[0] = fmt.Sprintf("%d B + %d B pad", r.BlockBytes, r.Length-r.BlockBytes)
	}
	if r.Name != "" {
		lines = append(lines, "named "+r.Name)
	}
	switch {
	case r.State == message.Part:
		return append(lines, "of "+r.Home.String())
	case r.State == message.Freeing:
		return append(lines, l.what)
	case r.Head == nil:
		return append(lines, "(bytes unknown)")
	}
	return append(lines, preview(r.Head, r.BlockBytes))
}

// preview shows the first bytes of a block of the given size: as text if they look like it, and otherwise one word in hexadecimal.
func preview(head []byte, size uint64) string {
	// Trailing zeros end a text, as in C. If head has none and the block is longer, the text may continue.
	text := bytes.TrimRight(head, "\x00")
	more := ""
	if len(text) == len(head) && uint64(len(head)) < size {
		more = "…"
		for n := 1; n < utf8.UTFMax && !utf8.Valid(text); n++ { // the head may end inside a character
			text = text[:len(text)-1]
		}
	}

	unprintable := func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' }
	printable := utf8.Valid(text) && !bytes.ContainsFunc(text, unprintable)
	// A single byte in a larger block is more likely a small number.
	longEnough := len(text) > 1 || (len(text) == 1 && size == 1)
	if printable && longEnough {
		return `"` + strings.ReplaceAll(string(text), "\n", "↵") + `"` + more
	}
	return fmt.Sprintf("% x", head[:min(len(head), 8)])
}

// shade returns the fill colour for a number of bytes. It is darker for more.
func shade(bytes uint64) string {
	switch {
	case bytes < 1<<10:
		return "#d3ecd9"
	case bytes < 1<<16:
		return "#b4dfc0"
	case bytes < 1<<20:
		return "#94cfa8"
	}
	return "#74bd91"
}
