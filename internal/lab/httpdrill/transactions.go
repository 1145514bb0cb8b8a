package httpdrill

import (
	"net/http"

	"dmalloc/message"
)

// contenders is the number of sessions that compete for the same data within a round.
const contenders = 3

// transfers moves amounts between two blocks, usually in different companies, from several sessions at once. The transactions
// wait for each other, but each one's condition is on a word that only its own session changes, so each must commit, once.
func transfers(s *session) {
	from, into := s.allocate(""), s.allocate("")
	var done, moved [contenders]int64
	steps := make([]func(*session), contenders)
	for i := range steps {
		steps[i] = func(c *session) {
			for range 2 {
				own, amount := from.wordAt(1+i), 1+c.rng.Int64N(100)
				x := c.change(to(routeTransact).with(
					`{"if":[{"address":"%s","word":%d}],"do":[{"add":{"address":"%[1]s","delta":1}},{"add":{"address":"%[3]s","delta":-%[5]d}},{"add":{"address":"%[4]s","delta":%[5]d}}]}`,
					own, done[i], from.wordAt(0), into.wordAt(0), amount), http.StatusOK)
				if c.err != nil {
					return
				}
				done[i]++
				moved[i] += amount
				c.repeat(x)
			}
		}
	}
	s.concurrently(steps...)
	var sum int64
	for _, n := range moved {
		sum += n
	}
	var receipt *block
	s.model = func() {
		s.expectWord(from.wordAt(0), -sum)
		s.expectWord(into.wordAt(0), sum)
		s.expectText(receipt)
	}

	// A transaction that allocates must return the same address each time.
	x := s.change(to(routeTransact).with(`{"if":[{"address":"%s","word":%d}],"do":[{"malloc":{"size":%d}}]}`, into.wordAt(0), sum, blockSize), http.StatusOK)
	s.expect(len(x.fields.Done) == 1, "a transaction with one malloc returned %s", x.reply)
	if s.err == nil {
		a, _ := message.ParseAddr(x.fields.Done[0].Address) // the write fails if it is no address
		receipt = s.adopt(a)
		s.write(receipt)
		s.repeat(x)
	}
}
