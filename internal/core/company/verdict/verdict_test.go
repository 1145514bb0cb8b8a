package verdict

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// parse reads the votes of nodes 0, 1, and so on. A letter is a fingerprint, "<N" names the source, "!" says reloaded, and "-" is
// a voter that has not answered.
func parse(text string) (votes []Vote, voters int) {
	for node, word := range strings.Fields(text) {
		voters++
		if word == "-" {
			continue
		}
		v := Vote{Node: message.NodeID(node), Sum: uint64(word[0]), Source: message.NoNode, Reloaded: strings.HasSuffix(word, "!")}
		if _, source, copied := strings.Cut(word, "<"); copied {
			v.Source = message.NodeID(source[0] - '0')
		}
		votes = append(votes, v)
	}
	return votes, voters
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		votes string
		want  Verdict // on a replica with the fingerprint a
	}{
		{"a", Agreed},
		{"a a -", Agreed},
		{"a a b", Agreed},
		{"a b b", Outvoted},
		{"b b -", Outvoted}, // a learner
		{"a - -", Undecided},
		{"a -", Undecided},

		// VERDICT1
		{"a b -", Tied},
		{"a b", Tied},
		{"a b c", Tied},
		{"a b b - -", Tied},
		{"a a b b", Tied},
		{"a b b b -", Outvoted},

		// VERDICT2
		{"a b b<1", Tied},
		{"a a<0 b", Tied},
		{"a b<2 b<1", Tied},
		{"a b<0 b<0", Tied},
		{"a b b<1 b<2 b<3", Tied},
		{"a b b<0", Outvoted}, // the source was damaged after it had been copied
		{"a a<0 -", Unopposed},
		{"a a<0 a", Agreed},
		{"a a<0 a<0", Agreed},

		// VERDICT3
		{"a! b -", Tied},
		{"a b! -", Tied},
		{"a! b! -", Disputed},
		{"a! b! c!", Disputed},
		{"a! a<0! b!", Disputed},
		{"a! b! a", Agreed},
		{"a! b! b", Outvoted},
	} {
		votes, voters := parse(c.votes)
		if got := Judge('a', votes, voters); got != c.want {
			t.Errorf("%s: %s, want %s", c.votes, got, c.want)
		}
	}
}
