package admin

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// nobody is the argument of `lead all` that clears the master.
const nobody = "-"

func leadVerb() repl.Verb {
	return repl.Verb{
		Name:    "lead",
		Forms:   []string{"COMPANY NODE", "all NODE", "all " + nobody},
		Run:     lead,
		Effects: []repl.Effect{repl.NoChange},
		Does:    "transfer the leadership of one or all companies",
		Each: []string{
			"transfer a company's leadership to one of its owners",
			"make a node the master (the preferred leader)",
			"clear the master and keep the current leaders",
		},
		More: "A node can lead only the companies that it owns. The master leads all of its companies, and takes them " +
			"back whenever it returns after a failure. In a cluster of up to three nodes that was started with " +
			"--companies 1, the master therefore leads everything. While a master is set, the effect of `lead COMPANY " +
			"NODE` lasts until the master restarts.",
		Examples: []string{"lead 1 2", "lead all 2", "lead all -"},
	}
}

// lead is the command `lead`.
func lead(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Args[0].Text == "all" {
		return leadAll(s, c)
	}

	company, err := repl.ParseCompany(c.Args[0].Text)
	if err != nil {
		return repl.Result{}, err
	}
	node, err := repl.ParseNode(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}

	if err := s.Options.Heap.Lead(c.Ctx, company, node); err != nil {
		return repl.Result{}, err
	}
	r := repl.Result{
		Text:   fmt.Sprintf("node %s leads company %s\n", node, company),
		Fields: []repl.Field{{"company", company}, {"node", node}},
	}

	// The transfer has succeeded. If the directory can be read quickly, also say whether the master will undo the transfer.
	d := s.QuickDirectory(c)
	if d == nil || d.Company(company) == nil {
		return r, nil
	}
	master, hasMaster := d.ActiveMaster()
	otherIsMaster := hasMaster && master != node
	if otherIsMaster && slices.Contains(d.Company(company).OwnerNodes(), master) {
		r.Text = fmt.Sprintf("node %s leads company %s until the master, node %s, restarts\n", node, company, master)
		r.Fields = append(r.Fields, repl.Field{"master", master})
	}
	return r, nil
}

// leadAll is `lead all`, which sets or clears the master.
func leadAll(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Args[1].Text == nobody {
		if err := s.Options.Heap.ClearMaster(c.Ctx); err != nil {
			return repl.Result{}, err
		}
		return repl.Result{
			Text:   "no master is set; the current leaders remain until the next election\n",
			Fields: []repl.Field{{"master", nil}},
		}, nil
	}

	node, err := repl.ParseNode(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	m, err := s.Options.Heap.LeadAll(c.Ctx, node)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text: masterText(m),
		Fields: []repl.Field{
			{"master", m.Node},
			{"leads", format.NonNil(m.Leads)},
			{"later", format.NonNil(m.Later)},
			{"other", format.NonNil(m.Other)},
		},
	}, nil
}

// masterText describes the companies that the master leads, will lead, and cannot lead.
func masterText(m client.Mastery) string {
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
