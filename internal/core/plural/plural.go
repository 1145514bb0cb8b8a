package plural

import (
	"fmt"
	"strings"
)

// integer lists the types that counts have.
type integer interface {
	~int | ~int64 | ~uint32 | ~uint64
}

// Count returns n followed by the matching form of a noun, such as "1 node", "0 keys" or "2 prepared transactions".
func Count[N integer](n N, singular string) string {
	return fmt.Sprintf("%d %s", n, Noun(n, singular))
}

// Noun returns singular if n is 1, and otherwise its plural. The plural adds "s", except that a "y" after a consonant becomes "ies".
func Noun[N integer](n N, singular string) string {
	if n == 1 {
		return singular
	}
	if stem, ok := strings.CutSuffix(singular, "y"); ok && endsWithConsonant(stem) {
		return stem + "ies"
	}
	return singular + "s"
}

func endsWithConsonant(s string) bool {
	return s != "" && !strings.ContainsAny(s[len(s)-1:], "aeiou")
}

// Choose returns one if n is 1, and otherwise many. It is for words that Noun cannot derive, such as "is" and "are".
func Choose[N integer](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}
