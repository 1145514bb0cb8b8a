package dotgen

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// detail says how much the label of a range tells.
type detail int

const (
	fullDetail detail = iota // up to four lines: the size with its padding, the name, the first bytes and the address
	threeLines               // the name, the size, and as many of the first bytes as there is space for
	twoLines                 // the name and the size, and the first bytes
	oneLine                  // the same in one line
	sizeOnly                 // the name and the size
)

// maxLabelLetters limits the length of a line of a box, and of a name within a longer line.
const maxLabelLetters = 23

// minPreviewLetters is the length below which a preview is not cut. It holds a quote, a short word and an ellipsis.
const minPreviewLetters = 8

// label is what the allocations graph says about a range.
type label struct {
	kind    string       // the prefix of its id
	address message.Addr // the address that users see; for a part of a spanning allocation, not where it is stored
	what    string       // its name or its kind, in words; empty for an ordinary block without a name
	size    string
	part    string // its place in an allocation that spans companies, such as "part 2/3"
	more    string // the first bytes of a block, or what merged ranges contain besides blocks
}

func (l *label) id() string { return l.kind + "_" + l.address.String() }

// describe labels a range. parts are the blocks of its allocation, if that spans companies and its first block is known.
func describe(r *heapmap.Range, company message.CompanyID, parts []message.Block) label {
	switch {
	// A free range that counts no holes is the space after the last block (section.top). Its size is omitted, because the
	// company's capacity limits how much of it can be used.
	case r.IsHole() && r.Holes == 0:
		return label{kind: "top", address: r.Address, what: "unused"}
	case r.IsHole():
		return label{kind: "free", address: r.Address, what: "hole", size: short(r.Length)}
	case r.IsArena():
		return label{kind: "tables", address: r.Address, what: "tables", size: short(r.Length)}
	case r.IsReserved():
		return label{kind: "reserved", address: r.Address, what: "reserved", size: short(r.Length)}
	case r.IsMerged():
		return describeMerged(r)
	}

	l := label{
		kind:    "block",
		address: r.Address,
		what:    fit(r.Name, maxLabelLetters),
		size:    short(r.BlockBytes),
		more:    preview(r.Head, r.BlockBytes),
	}
	if r.Home != 0 { // the block belongs to an allocation that spans companies, and starts at r.Home
		l.kind = "part"
		l.part = "part"
		if i := slices.IndexFunc(parts, func(b message.Block) bool { return b.Company == company }); i >= 0 {
			l.kind = "block"
			l.address = parts[i].Address
			l.part = fmt.Sprintf("part %d/%d", i+1, len(parts))
		}
		l.what = strings.TrimSpace(l.part + " " + l.what)
	}
	if r.State == message.Freeing {
		l.what = "freeing"
		l.more = ""
	}
	return l
}

// describeMerged labels a range that stands for several neighboring ones, which were merged to fit the picture.
func describeMerged(r *heapmap.Range) label {
	l := label{kind: "block", address: r.Address}
	var others []string
	if r.Holes > 0 {
		others = append(others, plural.Count(r.Holes, "hole")+": "+short(r.HoleBytes))
	}
	if r.ArenaBytes > 0 {
		others = append(others, "tables")
	}
	if r.ReservedBytes > 0 {
		others = append(others, "reserved")
	}
	l.what = plural.Count(r.Blocks, "block") + ":"
	l.size = short(r.BlockBytes)
	l.more = strings.Join(others, ", ")
	return l
}

// summary returns the name or kind, and the size.
func (l *label) summary() string {
	if l.what == "" || l.size == "" {
		return l.what + l.size
	}
	return l.what + " " + l.size
}

// text returns the lines of a range's box. hasHeads says that the company has reported the first bytes of its blocks.
func (l *label) text(r *heapmap.Range, level detail, hasHeads bool) []string {
	switch {
	case level == fullDetail && r.IsBlock():
		return l.blockDetails(r, hasHeads)
	case level == fullDetail && l.kind == "free":
		return []string{l.what, message.SizeText(r.Length), l.address.String()}
	case level == fullDetail && l.more != "":
		return []string{l.summary(), l.more, l.address.String()}
	case level == fullDetail:
		return []string{l.summary(), l.address.String()}
	case level == threeLines:
		return slices.DeleteFunc([]string{l.what, l.size, l.more}, func(line string) bool { return line == "" })
	case level == twoLines && l.more != "":
		return []string{l.summary(), l.more}
	case level == twoLines && l.what != "" && l.size != "":
		return []string{l.what, l.size}
	case l.more != "" && (level == oneLine || r.IsMerged()):
		return []string{l.summary() + " " + l.more}
	}
	return []string{l.summary()}
}

// blockDetails returns the lines of a block's box in full detail: at most four.
func (l *label) blockDetails(r *heapmap.Range, hasHeads bool) []string {
	size := message.SizeText(r.BlockBytes)
	switch {
	case len(r.Parts) > 0: // the first block has the addresses of the whole allocation
		size = l.size + " of " + short(r.Length) + ", " + l.part
	case l.part != "":
		size = l.size + ", " + l.part
	case r.Length > r.BlockBytes && r.Length < 1<<20: // show the padding, unless the numbers are too long for the box
		size = paddedSize(r.BlockBytes, r.Length-r.BlockBytes)
	}
	lines := append(make([]string, 0, 4), size)
	if r.Name != "" {
		lines = append(lines, fit("named "+r.Name, maxLabelLetters))
	}

	switch {
	case r.State == message.Part:
		lines = append(lines, "of "+r.Home.String())
	case r.State == message.Freeing:
		lines = append(lines, l.what)
	case r.Head == nil && hasHeads:
		lines = append(lines, "(bytes unknown)")
	case l.more != "":
		lines = append(lines, l.more)
	}
	return append(lines, l.address.String())
}

// paddedSize returns the exact size of a block and of its padding, in the same unit.
func paddedSize(size, padding uint64) string {
	const kib = 1 << 10
	if size%kib == 0 && padding%kib == 0 {
		return fmt.Sprintf("%d KiB + %d KiB pad", size/kib, padding/kib)
	}
	return fmt.Sprintf("%d B + %d B pad", size, padding)
}

// preview shows the first bytes of a block of the given size: as text if they look like it, and otherwise in hexadecimal. It
// returns "" if they are all zero, as in a block that was never written.
func preview(head []byte, size uint64) string {
	// Trailing zeros end a text, as in C. If head has none and the block is longer, the text may continue.
	text := bytes.TrimRight(head, "\x00")
	if len(text) == 0 {
		return ""
	}
	significant := len(text)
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
		if words := bytes.TrimRight(text, " "); more != "" && len(words) > 0 {
			text = words // the ellipsis stands for the spaces too
		}
		return `"` + strings.ReplaceAll(string(text), "\n", "↵") + `"` + more
	}

	// Of the trailing zeros, only the first is shown.
	const maxHexBytes = 6
	shown := head[:min(len(head), significant+1, maxHexBytes)]
	if uint64(len(shown)) < size {
		return fmt.Sprintf("% x…", shown)
	}
	return fmt.Sprintf("% x", shown)
}

// The width of a letter of a monospaced font, in hundredths of the font's size. Most have 60, but Graphviz rounds to pixels.
const letterWidth = 63

// widthOf returns the width of a number of letters, in points.
func widthOf(letters, font int) int { return (letters*font*letterWidth + 99) / 100 }

// lettersIn returns the number of letters that fit into a width.
func lettersIn(width, font int) int { return width * 100 / (font * letterWidth) }

// lettersOf returns the width of a text as it is displayed, in letters.
func lettersOf(s string) (letters int) {
	for i, r := range s {
		letters += runeLetters(s[i:], r)
	}
	return letters
}

// runeLetters returns the displayed width of r, which begins s.
func runeLetters(s string, r rune) int {
	switch {
	case r >= ' ' && r <= '~':
		return 1
	case r == utf8.RuneError && !strings.HasPrefix(s, string(utf8.RuneError)):
		return len(`\xff`)
	case !unicode.IsPrint(r):
		return len(strconv.QuoteRune(r)) - len("''") // it is shown as its escape sequence
	case r == '…' || r == '↵' || r == '★' || unicode.In(r, unicode.Latin, unicode.Greek, unicode.Cyrillic):
		return 1
	}
	return 2 // East Asian characters are that wide, and the font that supplies any other may be proportional
}

// fit cuts a text to a width in letters, including an ellipsis.
func fit(s string, letters int) string {
	if lettersOf(s) <= letters {
		return s
	}
	for i, r := range s {
		letters -= runeLetters(s[i:], r)
		if letters < 1 {
			return s[:i] + "…"
		}
	}
	return s
}
