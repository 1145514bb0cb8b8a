package memory

import (
	"context"
	"fmt"

	"dmalloc/internal/command/listing"
	"dmalloc/message"
	"dmalloc/repl"
)

func nameVerb() repl.Verb {
	return repl.Verb{
		Name:           "name",
		Forms:          []string{"ADDRESS LABEL", "ls", "rm LABEL"},
		Run:            runName,
		Effects:        []repl.Effect{repl.Unprovable, repl.NoChange, repl.Unprovable},
		NoAbbreviation: true,
		Long:           true,
		Does:           "manage the cluster-wide names of allocations",
		Each: []string{
			"name the allocation that starts at ADDRESS",
			"list the names",
			"remove a name without freeing its allocation",
		},
		More:     "Every shell and program accepts a name in place of an ADDRESS, as in `r config 5` or `w config+16 5 hello`. Freeing an allocation removes its name. `m 100 as config` allocates and names in one step.",
		Examples: []string{"name _ config", "name 0x500000001000 start", "name ls", "name rm config"},
	}
}

// hasNames reports whether a listing needs a column for names. It falls back on the cached directory if the cluster is slow to answer.
func hasNames(s *repl.Shell, c *repl.Call) bool {
	d := s.QuickDirectory(c)
	if d != nil && d.MoreNames { // there are more names than the directory lists
		return true
	}
	if s.FromSnapshot {
		return d != nil && len(d.Names) > 0
	}

	ctx, cancel := context.WithTimeout(listing.Optional(c.Ctx), s.QuickTimeout())
	defer cancel()
	const probe = 64 // the first entries may be those of freed allocations
	names, next, err := s.Heap.NamesFrom(ctx, "", probe)
	if err != nil {
		return d == nil || len(d.Names) > 0 // if nothing is known, show the column
	}
	return len(names) > 0 || next != ""
}

// namesOf returns the names of some allocations for a listing. With an error, some may be missing.
func namesOf(s *repl.Shell, c *repl.Call, all []message.Allocation) (map[message.Addr]string, error) {
	addresses := make([]message.Addr, len(all))
	for i, a := range all {
		addresses[i] = a.Address
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	return s.Heap.NamesOf(ctx, addresses)
}

// listNames is `name ls`. It prints the names as they arrive.
func listNames(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	l := repl.Listing[message.Name]{
		Name:    "name",
		Columns: []string{"name", "address"},
		Row:     func(n message.Name) []string { return []string{n.Name, n.Address.String()} },
	}
	r, n, err := repl.Stream(s, l, func(do func(message.Name) error) error {
		for from := ""; ; {
			ctx, cancel := c.RequestContext()
			page, next, err := s.Heap.NamesFrom(ctx, from, message.MaxNameBatch)
			cancel()
			if err != nil {
				return err
			}

			for _, name := range page {
				if err := do(name); err != nil {
					return err
				}
			}
			if next == "" {
				return nil
			}
			from = next
		}
	})
	if err == nil && n == 0 && s.Output == "table" {
		r.Note = "no names; create one with `name ADDRESS LABEL`"
	}
	return r, err
}

// runName is `name`.
func runName(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if len(c.Args) == 1 { // `name ls` is the only form with one argument
		return repl.Partial(listNames)(s, c)
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	if word := c.Args[0]; word.Text == "rm" && !word.Quoted {
		if err := heap(s).Unname(ctx, c.Args[1].Text); err != nil {
			return repl.Result{}, err
		}
		return repl.Result{Text: "removed the name " + c.Args[1].Text + "\n", Fields: []repl.Field{{"name", c.Args[1].Text}}}, nil
	}

	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	label := c.Args[1].Text
	if err := heap(s).Name(ctx, label, a); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("%s is now named %s\n", a, label),
		Fields: []repl.Field{{"name", label}, {"address", a}},
	}, nil
}
