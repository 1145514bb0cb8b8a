package repl

import (
	"context"
	"fmt"

	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

func nameVerb() verb {
	return verb{name: "name", forms: []string{"ADDRESS LABEL", "ls", "rm LABEL"}, run: (*Shell).name, effects: []effect{unprovable, noChange, unprovable}, whole: true,
		does: "manage the cluster-wide names of allocations",
		each: []string{
			"name the allocation that starts at ADDRESS",
			"list the names",
			"remove a name without freeing its allocation",
		},
		more:     "Every shell and program accepts a name in place of an ADDRESS, as in `r config 5` or `w config+16 5 hello`. Freeing an allocation removes its name. `m 100 as config` allocates and names in one step.",
		examples: []string{"name _ config", "name 0x500000001000 start", "name ls", "name rm config"}}
}

func upgradeVerb() verb {
	return verb{name: "upgrade", forms: []string{"[--yes]"}, run: (*Shell).upgrade, effects: []effect{noChange}, whole: true,
		does:     "upgrade the cluster to the latest data format",
		more:     "A persistent cluster keeps the data format that it was created with, and lacks the features of later formats, such as names, until you upgrade it. Older dmalloc versions cannot open an upgraded cluster, so copy the data directory first if you might need to go back.",
		examples: []string{"upgrade"}}
}

// named returns the address of the allocation that has this name.
func (s *Shell) named(c *call, name string) (message.Addr, error) {
	ctx, cancel := c.once()
	defer cancel()
	a, err := s.heap.Named(ctx, name)
	if message.CodeOf(err) == message.NotAllocated {
		return 0, message.Errorf(message.InvalidArgument, "no allocation is named %s; run `name ls` to list the names, or give an address such as 0x500000001000", message.Quote(name))
	}
	return a, err
}

// directoryNow is the directory that this shell's node knows; nil if it does not answer soon.
func (s *Shell) directoryNow(c *call) *message.Directory {
	ctx, cancel := context.WithTimeout(c.ctx, min(leaseTime, s.timeout))
	defer cancel()
	d, err := s.heap.Directory(ctx)
	if err != nil {
		return nil
	}
	return d
}

// namesNow returns the names by address for a listing. It falls back on the cached directory if the cluster is slow to answer.
func (s *Shell) namesNow(c *call) map[message.Addr]string {
	d := s.directoryNow(c)
	if d == nil {
		return nil
	}
	all := d.Names
	if len(all) > 0 { // the directory may still have entries of freed allocations
		ctx, cancel := context.WithTimeout(c.ctx, min(leaseTime, s.timeout))
		defer cancel()
		if checked, err := s.heap.Names(ctx); err == nil {
			all = checked
		}
	}
	names := make(map[message.Addr]string, len(all))
	for _, n := range all {
		names[n.Address] = n.Name
	}
	return names
}

func (s *Shell) name(c *call) (result, error) {
	switch word := c.args[0]; {
	case len(c.args) == 1: // the form without a further word
		names, err := s.heap.Names(c.ctx)
		if err != nil {
			return result{}, err
		}
		r := result{fields: []field{{"names", some(names)}}, columns: []string{"name", "address"}, empty: "no names; create one with `name ADDRESS LABEL`"}
		for _, n := range names {
			r.rows = append(r.rows, []string{n.Name, n.Address.String()})
		}
		return r, nil
	case word.text == "rm" && !word.quoted:
		if err := s.heap.Unname(c.ctx, c.args[1].text); err != nil {
			return result{}, err
		}
		return result{text: "removed the name " + c.args[1].text + "\n", fields: []field{{"name", c.args[1].text}}}, nil
	}
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	label := c.args[1].text
	if err := s.heap.Name(c.ctx, label, a); err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("%s is now named %s\n", a, label), fields: []field{{"name", label}, {"address", a}}}, nil
}

// upgrader is a launcher that can see to an upgrade.
type upgrader interface {
	Upgrade(ctx context.Context) (format int, err error)
}

func (s *Shell) upgrade(c *call) (result, error) {
	if d, err := s.heap.Directory(c.ctx); err != nil || d.Format() < directory.Latest {
		if err := s.confirm(c, "Older dmalloc versions will not be able to open the cluster after the upgrade."); err != nil {
			return result{}, err
		}
	}
	format, err := 0, error(message.Errorf(message.Unsupported, "no launcher"))
	if u, ok := s.opt.Control.(upgrader); ok {
		format, err = u.Upgrade(c.ctx)
	}
	if message.CodeOf(err) == message.Unsupported {
		format, err = s.heap.Raise(c.ctx)
	}
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("the cluster now uses data format %d\n", format), fields: []field{{"format", format}}}, nil
}
