package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/repl/internal/format"
)

// nobody stands where a master's number would.
const nobody = "-"

func leadVerb() verb {
	return verb{name: "lead", forms: []string{"COMPANY NODE", "all NODE", "all " + nobody}, run: (*Shell).lead, effects: []effect{noChange},
		does: "transfer the leadership of one or all companies",
		each: []string{
			"transfer a company's leadership to one of its owners",
			"make a node the master (the preferred leader)",
			"clear the master and keep the current leaders",
		},
		more:     "A node can lead only the companies that it owns. The master leads all of its companies, and takes them back whenever it returns after a failure. In a cluster of up to three nodes that was started with --companies 1, the master therefore leads everything. While a master is set, the effect of `lead COMPANY NODE` lasts until the master restarts.",
		examples: []string{"lead 1 2", "lead all 2", "lead all -"}}
}

func (s *Shell) lead(c *call) (result, error) {
	if c.args[0].text == "all" {
		return s.leadAll(c)
	}
	company, err := parseCompany(c.args[0].text)
	if err != nil {
		return result{}, err
	}
	node, err := parseID(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	if err := s.adminHeap().Lead(c.ctx, company, node); err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("node %s leads company %s\n", node, company), fields: []field{{"company", company}, {"node", node}}}
	d := s.directoryNow(c)
	if d == nil || d.Company(company) == nil {
		return r, nil // it leads, and more need not be known
	}
	if master, some := d.MasterNow(); some && master != node && slices.Contains(d.Company(company).OwnerNodes(), master) {
		r.text = fmt.Sprintf("node %s leads company %s until the master, node %s, restarts\n", node, company, master)
		r.fields = append(r.fields, field{"master", master})
	}
	return r, nil
}

func (s *Shell) leadAll(c *call) (result, error) {
	if c.args[1].text == nobody {
		if err := s.adminHeap().LeadFreely(c.ctx); err != nil {
			return result{}, err
		}
		return result{text: "no master is set; the current leaders remain until the next election\n", fields: []field{{"master", nil}}}, nil
	}
	node, err := parseID(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	m, err := s.adminHeap().LeadAll(c.ctx, node)
	if err != nil {
		return result{}, err
	}
	return result{text: masteryText(m), fields: []field{{"master", m.Node}, {"leads", format.NonNil(m.Leads)}, {"later", format.NonNil(m.Later)}, {"other", format.NonNil(m.Other)}}}, nil
}

// masteryText says what a master leads, will lead, and cannot.
func masteryText(m client.Mastery) string {
	var b strings.Builder
	switch {
	case len(m.Leads)+len(m.Later) == 0:
		fmt.Fprintf(&b, "node %s is the master but does not own a company yet", m.Node)
	case len(m.Leads) == 0:
		fmt.Fprintf(&b, "node %s is the master and will lead %s when it returns", m.Node, format.CompaniesText(m.Later))
	default:
		fmt.Fprintf(&b, "node %s is the master and leads %s", m.Node, format.CompaniesText(m.Leads))
		if len(m.Later) > 0 {
			fmt.Fprintf(&b, "; it will take over %s later", format.CompaniesText(m.Later))
		}
	}
	if len(m.Other) > 0 {
		fmt.Fprintf(&b, "; it cannot lead %s, which it does not own (see `dmalloc up --companies 1`)", format.CompaniesText(m.Other))
	}
	return b.String() + "\n"
}
