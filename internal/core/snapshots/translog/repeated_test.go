package translog

import (
	"strings"
	"testing"
)

// Appending one key file to another must not lower the number of signatures that a receipt needs.
func TestKeyFileEntriesThatDisagree(t *testing.T) {
	const rest = "cluster 5f3a0123456789ab\nmajority 2\n" +
		"dmalloc/5f3a0123456789ab/node/0+3719fda3+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c\n"
	for _, c := range []struct{ a, b, want string }{
		{"majority 2", "majority 1", "an earlier line"},
		{"majority 3 of company 0", "majority 1 of company 0", "an earlier line"},
		{"cluster 5f3a0123456789ab", "cluster 0000000000000001", "only one cluster"},
	} {
		for _, lines := range []string{c.a + "\n" + c.b, c.b + "\n" + c.a} {
			if _, err := ParseKeys([]byte(lines + "\n" + rest)); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: got %v, want %s", lines, err, c.want)
			}
		}
		if _, err := ParseKeys([]byte(c.a + "\n" + c.a + "\n" + rest)); err != nil {
			t.Errorf("%q twice: %v", c.a, err)
		}
	}
}
