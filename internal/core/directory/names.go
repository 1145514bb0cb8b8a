package directory

import (
	"encoding/json"
	"slices"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Formats of what a cluster keeps. docs/design/formats.md has what each of them brought.
const (
	Latest    = 6 // that this program can keep
	withNames = 5
)

// lacks refuses what the cluster's format does not have (DIRECTORY13).
func lacks(d *message.Directory, what string, needs int) company.Result {
	if d.Format() >= needs {
		return company.Result{}
	}
	return refuse(message.Unsupported, "this cluster keeps format %d, which has no %s; the command upgrade raises it to %d", d.Format(), what, Latest)
}

// name gives an address a name, or takes a name away, if it stands for the address that was said (DIRECTORY12).
func name(d *message.Directory, data []byte, away bool) company.Result {
	var said message.Name
	if err := json.Unmarshal(data, &said); err != nil {
		return refuse(message.InvalidArgument, "the description of a name is not JSON")
	}
	if why := lacks(d, "names", withNames); why.Code != message.Done {
		return why
	}
	if err := message.CheckName(said.Name); err != nil {
		return refuse(message.CodeOf(err), "%s", err.Error())
	}
	at, found := slices.BinarySearchFunc(d.Names, said.Name, func(n message.Name, name string) int { return strings.Compare(n.Name, name) })
	switch {
	case away && (!found || said.Address != 0 && said.Address != d.Names[at].Address):
		return refuse(message.NotAllocated, "nothing is called %s; name ls lists the names", said.Name)
	case away:
		d.Names = slices.Delete(d.Names, at, at+1)
		return company.Result{}
	case said.Address < message.HeapBase:
		return refuse(message.InvalidArgument, "%s is no address of the heap and gets no name", said.Address)
	case found && d.Names[at].Address == said.Address:
		return company.Result{} // a repetition
	case found:
		return refuse(message.Taken, "%s is the name of %s already; choose another name, or take it away with name rm %s", said.Name, d.Names[at].Address, said.Name)
	}
	if old := d.NameOf(said.Address); old != "" {
		return refuse(message.Taken, "%s has the name %s already; take it away with name rm %s", said.Address, old, old)
	}
	if len(d.Names) >= message.MaxNames {
		return refuse(message.OutOfMemory, "the cluster has %d names, as many as it can; take one away with name rm NAME", len(d.Names))
	}
	d.Names = slices.Insert(d.Names, at, said)
	return company.Result{}
}

// upgrade raises the format (DIRECTORY13).
func upgrade(d *message.Directory, to uint64) company.Result {
	switch {
	case to > Latest:
		return refuse(message.Unsupported, "this program keeps formats up to %d, and %d was asked for; install the newer program on every host first", Latest, to)
	case to > uint64(d.Format()):
		d.Raised = int(to)
	}
	return company.Result{Value: uint64(d.Format())}
}

// changeName applies NAME.
func changeName(d *message.Directory, m *message.Message) company.Result {
	return name(d, m.Data, m.Value == 1)
}
