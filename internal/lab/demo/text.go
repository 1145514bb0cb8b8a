package demo

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
)

// The values of a slot that are not versions of its text.
const (
	absent  uint64 = 0                  // the slot has no block
	blank   uint64 = math.MaxUint64     // the block has not been written yet
	foreign uint64 = math.MaxUint64 - 1 // the block holds bytes that the demo never wrote
)

// subjects has one word for each slot. The slot's text begins with it, so that a reader can follow a block in a picture.
var subjects = strings.Fields(`
	apple basil cedar daisy elm fern grape hazel iris juniper kiwi lemon mango nutmeg olive peach quince rose sage tulip
	vanilla walnut yarrow acorn birch cherry date fig ginger holly ivy jasmine lilac maple oak plum reed spruce thyme willow`)

// sentences fill the rest of a block, so that the check covers every byte.
var sentences = []string{
	"A write is acknowledged when a majority has it.",
	"Best fit takes the smallest hole that is large enough.",
	"Adjacent holes coalesce into one.",
	"If the leader dies, the other owners elect a new one.",
	"A revived node catches up from the leader's log.",
}

// sizes are the sizes of blocks. They are close enough for the smallest to be visible in a drawing to scale, and the smallest has
// space for any subject and version.
var sizes = []uint64{32, 48, 64, 80, 96, 128, 160, 192, 256, 320, 384, 512, 768}

func randomSize() uint64 { return sizes[rand.N(len(sizes))] }

// headingWidth is how much of a block the graph shows. A heading is padded to it, so that the graph shows no part of a word.
const headingWidth = 16

// text returns the contents of a block: a heading such as "apple v3:", and then sentences.
func text(subject string, version, size uint64) []byte {
	heading := fmt.Sprintf("%s v%d:", subject, version)
	b := fmt.Appendf(nil, "%-*s", headingWidth, heading)
	for i := version; uint64(len(b)) < size; i++ {
		b = append(b, sentences[i%uint64(len(sentences))]...)
		b = append(b, ' ')
	}
	return b[:size]
}

// valueOf reverses text. It returns blank or foreign for other contents.
func valueOf(subject string, contents []byte) uint64 {
	if len(bytes.Trim(contents, "\x00")) == 0 {
		return blank
	}

	heading, _, _ := strings.Cut(string(contents), ":")
	version, err := strconv.ParseUint(strings.TrimPrefix(heading, subject+" v"), 10, 64)
	if err != nil || !isVersion(version) {
		return foreign
	}
	if !bytes.Equal(contents, text(subject, version, uint64(len(contents)))) {
		return foreign
	}
	return version
}

func isVersion(value uint64) bool { return value != absent && value != blank && value != foreign }

// describe returns a value in words.
func describe(value uint64) string {
	switch value {
	case absent:
		return "no block"
	case blank:
		return "an unwritten block"
	case foreign:
		return "another client's data"
	}
	return fmt.Sprintf("version %d", value)
}
