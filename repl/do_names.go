package repl

import (
	"context"
	"fmt"

	"dmalloc/message"
)

func nameVerb() verb {
	return verb{name: "name", forms: []string{"ADDRESS LABEL", "ls", "rm LABEL"}, run: (*Shell).name, effects: []effect{unprovable, noChange, unprovable}, whole: true, long: true,
		does: "manage the cluster-wide names of allocations",
		each: []string{
			"name the allocation that starts at ADDRESS",
			"list the names",
			"remove a name without freeing its allocation",
		},
		more:     "Every shell and program accepts a name in place of an ADDRESS, as in `r config 5` or `w config+16 5 hello`. Freeing an allocation removes its name. `m 100 as config` allocates and names in one step.",
		examples: []string{"name _ config", "name 0x500000001000 start", "name ls", "name rm config"}}
}

// hasNames reports whether a listing needs a column for names. It falls back on the cached directory if the cluster is slow to answer.
func (s *Shell) hasNames(c *call) bool {
	d := s.directoryNow(c)
	if d == nil || d.MoreNames || s.fromSnapshot {
		return d != nil && (d.MoreNames || len(d.Names) > 0)
	}
	ctx, cancel := context.WithTimeout(c.ctx, min(leaseTime, s.timeout))
	defer cancel()
	const probe = 64 // the first entries may be those of freed allocations
	names, next, err := s.heap.NamesFrom(ctx, "", probe)
	if err != nil {
		return len(d.Names) > 0
	}
	return len(names) > 0 || next != ""
}

// namesOf returns the names of some allocations for a listing. It omits those that the cluster is slow to report.
func (s *Shell) namesOf(c *call, all []message.Allocation) map[message.Addr]string {
	addresses := make([]message.Addr, len(all))
	for i, a := range all {
		addresses[i] = a.Address
	}
	ctx, cancel := c.once()
	defer cancel()
	names, _ := s.heap.NamesOf(ctx, addresses)
	return names
}

// listNames is `name ls`. It prints the names as they arrive.
func (s *Shell) listNames(c *call) (result, error) {
	l := listing[message.Name]{name: "name", columns: []string{"name", "address"}, row: func(n message.Name) []string { return []string{n.Name, n.Address.String()} }}
	r, n, err := stream(s, l, func(do func(message.Name) error) error {
		for from := ""; ; {
			ctx, cancel := c.once()
			page, next, err := s.heap.NamesFrom(ctx, from, message.MaxNameBatch)
			cancel()
			for i := 0; i < len(page) && err == nil; i++ {
				err = do(page[i])
			}
			if from = next; err != nil || next == "" {
				return err
			}
		}
	})
	if err == nil && n == 0 && s.output == "table" {
		r.note = "no names; create one with `name ADDRESS LABEL`"
	}
	return r, err
}

func (s *Shell) name(c *call) (result, error) {
	if len(c.args) == 1 { // the form without a further word
		return s.listNames(c)
	}
	ctx, cancel := c.once()
	defer cancel()
	if word := c.args[0]; word.text == "rm" && !word.quoted {
		if err := s.memoryHeap().Unname(ctx, c.args[1].text); err != nil {
			return result{}, err
		}
		return result{text: "removed the name " + c.args[1].text + "\n", fields: []field{{"name", c.args[1].text}}}, nil
	}
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	label := c.args[1].text
	if err := s.memoryHeap().Name(ctx, label, a); err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("%s is now named %s\n", a, label), fields: []field{{"name", label}, {"address", a}}}, nil
}
