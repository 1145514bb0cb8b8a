package repl

import (
	"fmt"
	"slices"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func recoverVerb() verb {
	return verb{name: "recover", destructive: true, forms: []string{"COMPANY [--yes]"}, run: (*Shell).recover, effects: []effect{noChange}, long: true,
		does: "recover a company that lost its majority permanently",
		more: "The command reports what survives and what may be lost, then asks for confirmation; scripts must pass --yes. It fails if a majority of the owners is reachable. " +
			"If the missing owners can still return with their files, restart them instead, which loses nothing. A recovered company is available immediately with one owner, and more owners join automatically. " +
			"Company 0, the directory, cannot be recovered this way.",
		examples: []string{"recover 1", "recover 1 --yes"}}
}

// recover has a company begin anew. Unlike confirm it takes the silence of a script for a no.
func (s *Shell) recover(c *call) (result, error) {
	company, err := parseCompany(c.args[0].text)
	if err != nil {
		return result{}, err
	}
	yes := s.yes || c.flag("--yes")
	c.meter.set("looking for surviving replicas of company %s", company)
	if !yes && s.ask != nil {
		ctx, cancel := c.once()
		survey, err := s.adminHeap().Survey(ctx, company)
		cancel()
		if err == nil {
			err = s.confirm(c, survey.Loses())
		}
		if err != nil {
			return result{}, err
		}
		yes = true
	}
	ctx, cancel := c.once()
	defer cancel()
	r, err := s.adminHeap().Recover(ctx, company, yes)
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("recovered company %s on node %s as generation %d, with data up to index %s; other nodes are joining it\n", company, r.Node, r.Generation, message.IndexText(r.Index)),
		fields: []field{{"company", company}, {"generation", r.Generation}, {"node", r.Node}, {"index", r.Index}, {"survivors", format.NonNil(slices.Clone(r.Survivors))}, {"missing", format.NonNil(slices.Clone(r.Missing))}}}, nil
}
