package admin

import (
	"fmt"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/repl"
)

func replicasVerb() repl.Verb {
	return repl.Verb{
		Name:           "replicas",
		Destructive:    true,
		Forms:          []string{"COUNT [--yes]"},
		Run:            setReplicas,
		Effects:        []repl.Effect{repl.NoChange},
		NoAbbreviation: true,
		Does:           "change the number of replicas",
		More: "Each company gets COUNT owners, and registers and snapshots follow. The replicas move in the background, " +
			"and `status` is degraded until they have. More replicas leave less capacity, so the command fails if the " +
			"data would not fit.",
		Examples: []string{"replicas 3"},
	}
}

// setReplicas is the command `replicas`.
func setReplicas(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	n, err := repl.ParseCount(c.Args[0].Text)
	if err != nil {
		return repl.Result{}, err
	}

	before := s.QuickDirectory(c) // nil if the node is slow; both warnings are then given to be safe
	mayShrink := before == nil || n < ring.CompanyFactor(before)
	tolerated := (n - 1) / 2
	if mayShrink {
		warning := fmt.Sprintf("With %s, the cluster will tolerate %s.",
			plural.Count(n, "replica"), plural.Count(tolerated, "node failure"))
		if err := s.Confirm(c, warning); err != nil {
			return repl.Result{}, err
		}
	}

	if err := s.Options.Heap.SetReplicas(c.Ctx, n); err != nil {
		return repl.Result{}, err
	}
	d, err := s.Heap.Directory(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields: []repl.Field{{"replicas", n}, {"register_replicas", d.RegisterReplicas}},
		Text: fmt.Sprintf("each company will have %s, and each register %s; `status` shows the progress\n",
			plural.Count(n, "owner"), plural.Count(d.RegisterReplicas, "replica")),
	}
	majorityMayChange := before == nil || n/2 != ring.CompanyFactor(before)/2
	if majorityMayChange {
		r.Text += "if you use receipts, run `keys FILE` once the cluster is healthy, and keep the old key file for earlier receipts\n"
	}
	if d.Settings.Signed && signed.MaxFaulty(d.RegisterReplicas) < tolerated {
		r.Note = "note: signed registers tolerate fewer failures than the companies: one, or two if you run this command with at least 7 nodes"
	}
	return r, nil
}
