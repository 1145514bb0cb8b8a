package repl

import (
	"fmt"
	"strconv"

	"dmalloc/message"
)

// againVerb is the name of `again`.
const againVerb = "again"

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
	if u := s.unsure; u != nil {
		s.unsure = nil
		return s.request(c.ctx, *u)
	}
	x, err := s.heap.Again(c.ctx)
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
	return result{text: a.Address.String() + "\n", fields: []field{{"address", a.Address}, {"size", a.Size}, {"blocks", blocks(a)}}}, nil
}

// doubted adds to the error of a command how to repeat it, if it is not known whether it happened and it must not be done twice.
// before is what was in doubt when the command began.
func (s *Shell) doubted(v *verb, before uint64, err error) error {
	if now := s.heap.InDoubt(); now == 0 || now == before && v.name != againVerb {
		return err
	}
	return &message.Error{Code: message.CodeOf(err), Text: err.Error() + "; run `again` to retry without applying the change twice"}
}
