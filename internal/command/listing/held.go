package listing

import (
	"slices"

	"dmalloc/internal/command/hold"
	"dmalloc/message"
)

// heldCompany is a company from which a read has failed because of the injected fault `raft hold`. The zero value is none.
type heldCompany struct {
	id          message.CompanyID
	explanation string
}

// NoteHold records that a read from a company has failed because the company is held.
func (l *Listing) NoteHold(c message.CompanyID, o hold.Obstacle) {
	l.update(func(g *Gaps) { g.held = heldCompany{c, hold.Explain(c, o, "")} })
}

// held returns the company that a survey has found to be down because it is held.
func (o Outage) held() heldCompany {
	for id, why := range o.Companies {
		if hold.IsRefusal(why) {
			return heldCompany{id, why.Error()}
		}
	}
	return heldCompany{}
}

// withoutHeld removes the held company from a list. If it was there, withoutHeld also returns the explanation of the hold.
func (g Gaps) withoutHeld(all []message.CompanyID) (others []message.CompanyID, explanation string) {
	i := slices.Index(all, g.held.id)
	if i < 0 || g.held.explanation == "" {
		return all, ""
	}
	return slices.Delete(slices.Clone(all), i, i+1), g.held.explanation
}
