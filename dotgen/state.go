package dotgen

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// ordered returns a copy of a state whose nodes, companies, owners and faults are sorted by ID, as package picture sorts them. It
// drops duplicate nodes and companies (DOTGEN1).
func ordered(s picture.State) picture.State {
	s.Nodes = slices.Clone(s.Nodes)
	slices.SortStableFunc(s.Nodes, func(a, b picture.Node) int { return int(a.ID) - int(b.ID) })
	s.Nodes = slices.CompactFunc(s.Nodes, func(a, b picture.Node) bool { return a.ID == b.ID })

	s.Companies = slices.Clone(s.Companies)
	slices.SortStableFunc(s.Companies, func(a, b picture.Company) int { return int(a.ID) - int(b.ID) })
	s.Companies = slices.CompactFunc(s.Companies, func(a, b picture.Company) bool { return a.ID == b.ID })
	for i := range s.Companies {
		c := &s.Companies[i]
		c.Owners = slices.Clone(c.Owners)
		slices.SortStableFunc(c.Owners, func(a, b picture.Owner) int { return int(a.Node) - int(b.Node) })
	}

	s.Faults = slices.Clone(s.Faults)
	slices.SortStableFunc(s.Faults, func(a, b health.Fault) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), strings.Compare(a.Fault, b.Fault))
	})
	return s
}

// shards returns the companies that hold memory: all but the directory.
func shards(s picture.State) []picture.Company {
	return slices.DeleteFunc(slices.Clone(s.Companies), func(c picture.Company) bool { return c.ID == 0 })
}

// states maps each node to its state.
func states(s picture.State) map[message.NodeID]string {
	all := map[message.NodeID]string{}
	for _, n := range s.Nodes {
		all[n.ID] = n.State
	}
	return all
}

// unhealthyText counts the nodes that are not alive, as in ", 2 dead, 1 paused".
func unhealthyText(s picture.State) string {
	counts := map[string]int{}
	var order []string
	for _, n := range s.Nodes {
		if n.State != alive {
			counts[n.State]++
			if counts[n.State] == 1 {
				order = append(order, n.State)
			}
		}
	}
	slices.Sort(order)
	words := ""
	for _, state := range order {
		words += fmt.Sprintf(", %d %s", counts[state], stateWord(state))
	}
	return words
}

func stateWord(s string) string {
	return cmp.Or(s, unknown)
}

const maxVerdictLines = 4

// verdict wraps the cluster's health verdict into lines of about the given number of characters. If the state is only a partial
// view of the cluster, the note that says whose view it is comes first.
func verdict(s picture.State, letters int) (lines []string) {
	text := health.NameDirectory(s.Verdict)
	if s.Partial != "" {
		text = s.Partial + "; " + text
	}
	for _, word := range strings.Fields(text) {
		last := len(lines) - 1
		if last >= 0 && len(lines[last])+len(word) < letters {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	if len(lines) > maxVerdictLines {
		lines = lines[:maxVerdictLines]
		lines[maxVerdictLines-1] += " …"
	}
	return lines
}

// repairNote wraps the sentence about the latest case of damage into at most maxLines lines. It prefers a case that is still open.
func repairNote(s picture.State, letters, maxLines int) []string {
	if len(s.Repairs) == 0 || maxLines <= 0 {
		return nil
	}
	rank := func(r health.Repair) int {
		if r.Stage.Complete() {
			return 0
		}
		return 1
	}
	shown := slices.MaxFunc(s.Repairs, func(a, b health.Repair) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.FoundMS, b.FoundMS), cmp.Compare(a.Text, b.Text)) // DOTGEN1
	})

	text := shown.Text
	if others := len(s.Repairs) - 1; others > 0 {
		text += "; " + plural.Count(others, "other case") + " of damage"
	}
	return wrapInto(text, letters, maxLines)
}

// ifKnown returns text, which is a figure about the company, or "?" if no owner has reported the company's state.
func ifKnown(c picture.Company, text string) string {
	if c.Unknown {
		return "?"
	}
	return text
}

// inkOf returns the colour of text about a state. Red is reserved for what does not work.
func inkOf(s health.State) string {
	switch s {
	case health.Healthy:
		return inkGrey
	case health.Unavailable:
		return inkRed
	}
	return inkOrange
}

// votePrefix returns "pre-" if the owner is a candidate or has voted, and the company's election is only a pre-vote. The words
// for the owner then become "pre-candidate" and "pre-voted". Otherwise it returns "".
func votePrefix(c picture.Company, o picture.Owner) string {
	preVote := c.Votes != nil && c.Votes.PreVote
	if preVote && (o.Mark == picture.Asks || o.Mark == picture.Grants) {
		return "pre-"
	}
	return ""
}

// ownership describes an owner's condition. It returns "" for a healthy leader or follower.
func ownership(o picture.Owner, states map[message.NodeID]string) string {
	switch o.Mark {
	case picture.Owns, picture.Leads, "":
		return ""
	case picture.Away:
		if state := states[o.Node]; state != alive {
			return stateWord(state)
		}
		return "not serving"
	case picture.Cut:
		return "cut off"
	case picture.Behind:
		return "catching up"
	case picture.Asks:
		return "candidate"
	case picture.Joins:
		return "joining"
	case picture.Leaves:
		return "leaving"
	case picture.Grants:
		return "voted"
	}
	return string(o.Mark)
}

// ownersText lists the owners of a company, as in "nodes 0★, 1, 2 (dead)".
func ownersText(c picture.Company, states map[message.NodeID]string) string {
	if len(c.Owners) == 0 {
		return "no node"
	}
	words := []string{}
	for _, o := range c.Owners {
		w := o.Node.String()
		if s := votePrefix(c, o) + ownership(o, states); s != "" {
			w += " (" + s + ")"
		} else if o.Mark == picture.Leads {
			w += signLead
		}
		words = append(words, w)
	}
	return plural.Noun(len(words), "node") + " " + strings.Join(words, ", ")
}
