package client

import (
	"context"
	"encoding/json"
	"fmt"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// Some changes are acknowledged only when every owner of their company has them (message.AcksAll). Here is what becomes of one
// while an owner is away: the leader says that it is made, and who lacks it, and the request goes on asking.

// lacking takes in that a change is made, if that is what an answer says.
func (r *request) lacking(a *message.Message) {
	var nodes []message.NodeID
	if a.Index != 0 && json.Unmarshal(a.Data, &nodes) == nil && len(nodes) > 0 {
		r.behind = nodes
	}
}

// haveText is for "until nodes 1,2 have" it.
func haveText(nodes []message.NodeID) string {
	if len(nodes) == 1 {
		return "node " + nodes[0].String() + " has"
	}
	return "nodes " + rpc.NodeList(nodes) + " have"
}

// fate says what has happened to a change that not every owner has.
func (r *request) fate() string {
	switch r.m.Op {
	case message.RESERVE: // what it is for does not come to be
		return fmt.Sprintf("nothing is allocated: its part in company %s was reserved", r.company)
	case message.MALLOC, message.COMMIT:
		return "the allocation is made and stays"
	case message.FREE:
		return r.m.Address.String() + " is freed and stays so"
	case message.CHANGE, message.FULFIL:
		return "the transaction has committed"
	}
	return fmt.Sprintf("the change at %s is made and stays", r.m.Address)
}

// giveUpBehind is giveUp for a change that is made, but that some owners lack.
func (r *request) giveUpBehind(ctx context.Context) error {
	them, otherwise := "node "+r.behind[0].String()+" does not have", fmt.Sprintf("`revive %s` if it is dead", r.behind[0])
	if len(r.behind) > 1 {
		them, otherwise = "nodes "+rpc.NodeList(r.behind)+" do not have", "`revive` those that are dead"
	}
	return behind{message.Errorf(message.Timeout, "%s, but %s it yet, and all owners of company %s must have it before it is acknowledged; %s",
		r.fate(), them, r.company, r.h.remedy(ctx, r.behind, otherwise))}
}

// behind is the error of a change that is made, and that some owners lack.
type behind struct{ error }

func (b behind) Unwrap() error { return b.error }
