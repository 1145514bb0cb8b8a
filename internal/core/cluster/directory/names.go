package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// This file applies NAME without rules.nameIndex, for the replay of entries of format 5. namesteps.go has the present protocol.

// changeName applies NAME before format 6, when all names are in the directory value and have no tags.
func changeName(d *message.Directory, m *message.Message) company.Result {
	var req message.Name
	if err := json.Unmarshal(m.Data, &req); err != nil {
		return refuse(message.InvalidArgument, "the description of a name is not JSON")
	}
	if !rulesFor(d).names {
		return lacks(d, "names")
	}
	if message.CheckName(req.Name) != nil {
		return invalidName(req.Name)
	}
	req.Tag = 0
	return setOrRemoveName(d, req, m.Value == message.NameRemove)
}

// invalidName refuses a name that message.CheckName rejects. It does not use that function's error, whose wording may change,
// because a stored refusal must never change.
func invalidName(name string) company.Result {
	if name == "_" || message.IsName(name) { // the name is well-formed, so it must be a reserved word
		return refuse(message.InvalidArgument, "%s is a word of the shell and cannot be a name; choose another", message.Quote(name))
	}
	return refuse(message.InvalidArgument, "%s cannot be a name: use up to %d letters a to z, digits, - and _, and begin with a letter", message.Quote(name), message.MaxNameLen)
}

// setOrRemoveName adds an entry, or removes one if it has the given address (DIRECTORY12).
func setOrRemoveName(d *message.Directory, req message.Name, remove bool) company.Result {
	at, found := findName(d.Names, req.Name)
	matches := found && (req.Address == 0 || req.Address == d.Names[at].Address) // address 0 matches any
	switch {
	case remove && !matches:
		return refuse(message.NotAllocated, "nothing is called %s; name ls lists the names", req.Name)
	case remove:
		d.Names = slices.Delete(d.Names, at, at+1)
		return company.Result{}
	case req.Address < message.HeapBase:
		return refuse(message.InvalidArgument, "%s is no address of the heap and gets no name", req.Address)
	case found && d.Names[at].Address == req.Address:
		return company.Result{} // a duplicate
	case found:
		return refuse(message.Taken, "%s is the name of %s already; choose another name, or take it away with name rm %s", req.Name, d.Names[at].Address, req.Name)
	}

	if old := d.NameOf(req.Address); old != "" {
		return refuse(message.Taken, "%s has the name %s already; take it away with name rm %s", req.Address, old, old)
	}
	if len(d.Names) >= message.MaxListedNames {
		return refuse(message.OutOfMemory, "the cluster has %d names, as many as it can; take one away with name rm NAME", len(d.Names))
	}
	d.Names = slices.Insert(d.Names, at, req)
	return company.Result{}
}
