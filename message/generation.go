package message

import (
	"strconv"
	"strings"
)

// A restore or a recovery starts a new generation of a company. So that terms, log indexes and versions never decrease, they
// carry the generation in their high bits, which makes them very large numbers. Text for people shows the two parts as
// GENERATION:NUMBER, and omits generation 0. JSON, CSV and HTTP headers always have the single number.

// TermBits is the number of low bits of a Raft term that count within a generation. The generation is stored above them.
const TermBits = 32

// TermText formats a Raft term for people: "7", or "1:2" for term 2 of generation 1.
func TermText(term uint64) string { return generationText(term, TermBits) }

// IndexText formats a log index, a key's version or a document's revision for people: "812", or "1:17" for 17 in generation 1.
func IndexText(index uint64) string { return generationText(index, IndexBits) }

// generationText formats n, whose low bits count within a generation and whose remaining bits are the generation.
func generationText(n uint64, bits int) string {
	text := strconv.FormatUint(n&(1<<bits-1), 10)
	if generation := n >> bits; generation > 0 {
		return strconv.FormatUint(generation, 10) + ":" + text
	}
	return text
}

// ParseIndex parses a log index, version or revision, either in the form of IndexText or as the single number that JSON has. Like
// ParseNumber, it returns strconv.ErrSyntax or strconv.ErrRange.
func ParseIndex(s string) (uint64, error) {
	high, low, hasGeneration := strings.Cut(s, ":")
	if !hasGeneration {
		return ParseNumber(s)
	}
	generation, err := strconv.ParseUint(high, 10, 64-IndexBits)
	if err != nil {
		return 0, err.(*strconv.NumError).Err
	}
	n, err := strconv.ParseUint(low, 10, IndexBits)
	if err != nil {
		return 0, err.(*strconv.NumError).Err
	}
	return generation<<IndexBits | n, nil
}
