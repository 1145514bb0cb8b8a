package admin

import (
	"fmt"
	"maps"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// companyNotes returns the notes below the table of `companies`: the moves and the missing owners of each company.
func companyNotes(companies []client.Company) (notes []string) {
	for _, x := range companies {
		for _, m := range x.Moves {
			notes = append(notes, moveNote(x.ID, m))
		}
		notes = append(notes, shortageNotes(x)...)
		notes = append(notes, damageNotes(x)...)
	}
	return notes
}

// briefCompanyNotes is companyNotes for people. d may be nil.
func briefCompanyNotes(companies []client.Company, d *message.Directory) (notes []string) {
	notes = briefShortageNotes(companies)
	for _, x := range companies {
		for _, m := range x.Moves {
			if x.Leader == nil && !m.Leaving {
				notes = append(notes, fmt.Sprintf("node %s will join %s once that has a leader", m.Node, x.ID.Name()))
			} else {
				notes = append(notes, moveNote(x.ID, m))
			}
		}
		notes = append(notes, damageNotes(x)...)
	}

	if note := capacityNote(d); note != "" {
		notes = append(notes, note)
	}
	return notes
}

// damageNotes returns a note for each of a company's replicas that is out of service because of damage.
func damageNotes(x client.Company) (notes []string) {
	for _, r := range x.Repairs {
		if !r.Stage.Complete() {
			notes = append(notes, r.Text)
		}
	}
	return notes
}

// shortageNotes returns a note for each company that lacks owners.
func shortageNotes(companies ...client.Company) (notes []string) {
	for _, x := range companies {
		if lack := shortageText(x); lack != "" {
			notes = append(notes, x.ID.Name()+" is "+lack)
		}
	}
	return notes
}

// briefShortageNotes is shortageNotes for people. Companies with the same problem share a note.
func briefShortageNotes(companies []client.Company) (notes []string) {
	for lack, group := range format.GroupBy(companies, shortageText) {
		if lack != "" {
			ids := format.Map(group, func(x client.Company) message.CompanyID { return x.ID })
			notes = append(notes, health.CompanyNames(ids)+": "+lack)
		}
	}
	return notes
}

// shortageText says that a company has fewer live owners than it should, or too few to serve. It is empty if none is missing.
func shortageText(x client.Company) string {
	switch {
	case x.Missing == 0:
		return ""
	case 2*x.Alive <= len(x.Owners):
		return fmt.Sprintf("unavailable (%d of %d owners alive)", x.Alive, len(x.Owners))
	case x.Alive == len(x.Owners):
		return fmt.Sprintf("under-replicated (it has %d of the %d owners that it should have)", x.Alive, x.Alive+x.Missing)
	}
	return fmt.Sprintf("under-replicated (%d of %d owners alive)", x.Alive, len(x.Owners))
}

// moveNote describes a membership change of a company.
func moveNote(id message.CompanyID, m client.Moving) string {
	if m.Leaving {
		return fmt.Sprintf("node %s is leaving company %s", m.Node, id)
	}
	if m.Applied == 0 {
		return fmt.Sprintf("node %s is joining company %s and has not applied any log entries yet", m.Node, id)
	}
	// Show the difference of the two log indexes. The indexes themselves are not counts: after `recover` or a restore, they
	// include the company's generation.
	lastIndex := m.Of
	behind := lastIndex - min(m.Applied, lastIndex)
	return fmt.Sprintf("node %s is joining company %s and is behind by %d log entries", m.Node, id, behind)
}

// capacityNote explains why capacities have fallen, if some nodes have more replicas than an even placement would give them.
// That is the case after they have taken over those of a dead node.
func capacityNote(d *message.Directory) string {
	if d == nil || len(d.Present()) == 0 {
		return ""
	}

	load := map[message.NodeID]int{}
	total := 0
	for _, c := range d.Companies {
		if c.ID == 0 { // the directory takes no share of the memory
			continue
		}
		for _, o := range c.Owners {
			load[o.Node]++
			if !o.Joining { // it takes a share already, but will only replace another
				total++
			}
		}
	}

	nodes := len(d.Present())
	even := (total + nodes - 1) / nodes
	maps.DeleteFunc(load, func(_ message.NodeID, replicas int) bool { return replicas <= even })
	if len(load) == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s more than the usual %s, so each gets less capacity",
		format.NodesText(slices.Sorted(maps.Keys(load))), plural.Choose(len(load), "stores", "store"), plural.Count(even, "company"))
}
