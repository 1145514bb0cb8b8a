package retry

import (
	"fmt"
	"strconv"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func againVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:           repl.AgainVerb,
			Forms:          []string{""},
			NoAbbreviation: true,
			Run:            again,
			Sets:           againSets,
			Effects:        []repl.Effect{repl.Provable},
			Does:           "retry the last change whose outcome is unknown",
			More:           "If m, add, cas or a document change fails with an unknown outcome, typing the command a second time could apply it twice. `again` resends the request with its original id. If the first attempt succeeded, you get its result; otherwise the change is applied now.",
			Examples:       []string{"again"},
		},
	}
}

// againSets tells the shell in advance that `again` will set `_`, if the change that it retries is an allocation. The shell then
// unsets `_` if the command fails.
func againSets(s *repl.Shell, _ *repl.Command) repl.Reference {
	if s.AgainAllocates() {
		return repl.LastAddress
	}
	return repl.NoReference
}

// again retries the last request whose outcome is unknown, and prints the result of the original command.
func again(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	// Some commands, such as a change of a document, leave a function that retries them. If the outcome is unknown once more,
	// that function sets s.Retry again. The client itself remembers an allocation, an add or a cas.
	if retry := s.Retry; retry != nil {
		s.Retry = nil
		return retry(c.Ctx, s)
	}

	x, err := s.Options.Heap.Again(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}

	switch x.Op {
	case message.ADD:
		return repl.Result{Text: strconv.FormatUint(x.Value, 10) + "\n", Fields: []repl.Field{{"old", x.Value}}}, nil
	case message.CAS:
		r := repl.Result{Text: "swapped\n", Fields: []repl.Field{{"swapped", x.Swapped}, {"current", x.Value}}}
		if !x.Swapped {
			r.Text = fmt.Sprintf("not swapped: the current value is %d\n", x.Value)
		}
		return r, nil
	}

	// Any other request was an allocation.
	a := x.Allocation
	s.SetLast(a.HandleOrAddress())
	return repl.Result{
		Text:   a.Address.String() + "\n",
		Fields: []repl.Field{{"address", a.Address}, {"size", a.Size}, {"blocks", format.Blocks(a)}},
	}, nil
}
