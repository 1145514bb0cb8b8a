package repl

import (
	"fmt"
	"strconv"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func againVerbs() []verb {
	return []verb{
		{name: againVerb, forms: []string{""}, whole: true, run: (*Shell).again, effects: []effect{provable},
			does:     "retry the last change whose outcome is unknown",
			more:     "If m, add, cas or a document change fails with an unknown outcome, typing the command a second time could apply it twice. `again` resends the request with its original id. If the first attempt succeeded, you get its result; otherwise the change is applied now.",
			examples: []string{"again"}},
	}
}

// again repeats the last request of which nobody knows whether it happened, and answers as its command would have.
func (s *Shell) again(c *call) (result, error) {
	if retry := s.retry; retry != nil {
		s.retry = nil
		return retry(c.ctx, s)
	}
	x, err := s.retryHeap().Again(c.ctx)
	if err != nil {
		return result{}, err
	}
	switch x.Op {
	case message.ADD:
		return result{text: strconv.FormatUint(x.Value, 10) + "\n", fields: []field{{"old", x.Value}}}, nil
	case message.CAS:
		r := result{text: "swapped\n", fields: []field{{"swapped", x.Swapped}, {"current", x.Value}}}
		if !x.Swapped {
			r.text = fmt.Sprintf("not swapped: the current value is %d\n", x.Value)
		}
		return r, nil
	}
	a := x.Allocation
	s.printed(a.Address)
	return result{text: a.Address.String() + "\n", fields: []field{{"address", a.Address}, {"size", a.Size}, {"blocks", format.Blocks(a)}}}, nil
}
