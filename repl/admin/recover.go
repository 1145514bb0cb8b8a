package admin

import (
	"fmt"
	"slices"

	"dmalloc/client/admin"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func recoverVerb() repl.Verb {
	return repl.Verb{
		Name:        "recover",
		Destructive: true,
		Forms:       []string{"COMPANY [--yes]", "registers [--yes]"},
		Run:         recoverCompany,
		Effects:     []repl.Effect{repl.NoChange},
		Long:        true,
		Does:        "recover a company or registers after losing a majority",
		More: "The command reports what survives and what may be lost, then asks for confirmation; scripts must pass " +
			"--yes. It fails if a majority of the owners is reachable. " +
			"If the missing owners can still return with their files, restart them instead, which loses nothing. A " +
			"recovered company is available immediately with one owner, and more owners join automatically. " +
			"Registers that lost their quorum with the same nodes are recovered too, and `recover registers` recovers " +
			"only them. " +
			"If company 0, the directory, has lost its majority, stop the cluster and run `dmalloc snap salvage` instead.",
		Examples: []string{"recover 1", "recover 1 --yes", "recover registers"},
	}
}

// recoverCompany is the command `recover`. It starts a new generation of a company. Unlike other commands, it requires --yes in
// a script.
func recoverCompany(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	company := admin.Registers // a pseudo company ID that stands for the registers
	subject := "the registers"
	if c.Args[0].Text != "registers" {
		var err error
		if company, err = repl.ParseCompany(c.Args[0].Text); err != nil {
			return repl.Result{}, err
		}
		subject = "company " + company.String()
	}

	yes := s.Yes || c.Flag("--yes")
	c.Progress.Set("looking for surviving replicas of %s", subject)
	if !yes && s.Ask != nil { // there is a user to ask; in a script without --yes, Recover refuses
		ctx, cancel := c.RequestContext()
		survey, err := s.Options.Heap.Survey(ctx, company)
		cancel()
		if err == nil {
			err = s.Confirm(c, survey.Loses())
		}
		if err != nil {
			return repl.Result{}, err
		}
		yes = true
	}

	defer showWork(s, c, "recovering "+subject)()
	r, err := s.Options.Heap.Recover(c.Ctx, company, yes)
	if err != nil {
		return repl.Result{}, err
	}

	var out repl.Result
	if company != admin.Registers {
		out.Text = fmt.Sprintf("recovered company %s on node %s as generation %d, with data up to index %s; other nodes are joining it\n",
			company, r.Node, r.Generation, message.IndexText(r.Index))
		out.Fields = []repl.Field{
			{"company", company},
			{"generation", r.Generation},
			{"node", r.Node},
			{"index", r.Index},
			{"survivors", format.NonNil(slices.Clone(r.Survivors))},
			{"missing", format.NonNil(slices.Clone(r.Missing))},
		}
	}
	if r.Registers != nil {
		out.Text += r.Registers.Outcome() + "\n"
		out.Fields = append(out.Fields, repl.Field{"registers", r.Registers})
	}
	return out, nil
}
