package tables

import "dmalloc/message"

// CheckSize refuses JSON texts that cannot fit into one stored value together, whatever its type. It allocates nothing, whereas
// parsing takes up to 50 times the size of the text. Texts that pass may still be too large, but by a bounded factor. The texts may
// include a key, and need not be valid JSON.
func CheckSize[T ~string | ~[]byte](texts ...T) error {
	// The texts may include a key, so allow generously for its text.
	const limit = message.MaxValue + 4*message.MaxKey

	// Short texts pass without being scanned.
	length := 0
	for _, text := range texts {
		length += len(text)
	}
	if length <= limit {
		return nil
	}

	least := 0
	for _, text := range texts {
		least += minStoredSize(text)
	}
	if least <= limit {
		return nil
	}
	return invalid("the value is at least %d bytes, but the limit is %d", least, message.MaxValue)
}

// minStoredSize returns a lower bound for the encoded size of a JSON value. Each value and each member name takes a byte. A
// character takes at least half a byte, as in a ref. A null in an optional field is not stored, but counts as a byte to bound the
// number of such fields.
func minStoredSize[T ~string | ~[]byte](text T) (size int) {
	// What the preceding string has added to size. If a value follows, that string was a member name, and may turn out not to be
	// stored.
	name := 0
	for at := 0; at < len(text); at++ {
		switch text[at] {
		case ' ', '\t', '\r', '\n', ':':
		case ',', ']', '}':
			name = 0
		case '[', '{':
			size++
			name = 0

		case '"': // a string, in which an escape counts as one character
			start := at + 1
			characters := 0
			for at = start; at < len(text) && text[at] != '"'; at++ {
				characters++
				if text[at] != '\\' {
					continue
				}
				at++
				if at < len(text) && text[at] == 'u' {
					at += len("0000")
				}
			}
			name = 1 + characters/2 // one byte for the string, and half a byte for each character
			if len(text)-start >= len(opensBytes) && string(text[start:start+len(opensBytes)]) == opensBytes {
				// The string is "$bytes". An export writes bytes as {"$bytes":"BASE64"}, and neither that object nor its member
				// name is stored. So count nothing for the name, and take back the byte for the brace.
				name = -1
			}
			size += name

		default: // a number, true, false, null or unquoted text
			if text[at] == 'n' && name > 0 { // null in an optional field, whose name is not stored
				size -= name
			}
			start := at
			for at+1 < len(text) && !endsWord[text[at+1]] {
				at++
			}
			size++
			name = 0
			if at-start > longestNumber { // too long for a number, so it is unquoted text, as in CSV, and counts like a string
				size += (at - start) / 2
			}
		}
	}
	return size
}

const (
	// opensBytes follows the first quote of {"$bytes":"BASE64"}.
	opensBytes = bytesMember + `":"`
	// longestNumber is more than the exact decimal form of any float needs.
	longestNumber = 2 << 10
)

// endsWord marks the bytes that end a value without quotes.
var endsWord = [256]bool{
	',': true, ']': true, '}': true, '[': true, '{': true, '"': true,
	' ': true, '\t': true, '\r': true, '\n': true,
}
