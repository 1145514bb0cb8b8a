package raft

import (
	"context"
	"net/http"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

func stepRoute() web.Route {
	return web.Route{
		Method: "POST",
		Path:   "/v1/raft/step",
		Name:   "stepRaft",
		About: "deliver or drop a pending message of a company that is under the fault `raft hold`, " +
			"or end the timer of one of its replicas",
		Scope:       web.ScopeFull,
		Role:        message.Admin,
		Unkeyed:     "the messages of a hold are in the nodes' memory, not in a replicated log",
		Query:       []web.Param{web.ViewParam},
		RequestName: "StepRaftRequest",
		Body: []input.Field{
			{Name: "company", Kind: input.Count, Required: true, Example: "1", About: "the company's id"},
			{Name: "action", Kind: input.Text, Required: true, Example: `"deliver"`, About: "deliver, drop or timeout"},
			{Name: "id", Kind: input.Count, About: "the message to deliver or drop; deliver takes the oldest by default"},
			{Name: "node", Kind: input.Count, About: "the node whose timer ends"},
		},
		Status:  http.StatusOK,
		Codes:   []message.Code{message.Missing},
		Handler: web.Handle(decodeStep, step),
	}
}

type stepRequest struct {
	company message.CompanyID
	action  stepping.Action
}

// stepResult is what the step has done, and the messages that are pending afterward.
type stepResult struct {
	Step    stepping.Step     `json:"step"`
	Pending []raftlog.Message `json:"pending"`
}

func decodeStep(d *web.Decoder) stepRequest {
	// The caps keep a huge number from wrapping around to a valid id.
	company := message.CompanyID(min(d.Uint("company"), message.MaxCompany+1))
	action := d.Text("action")
	node := message.NodeID(min(d.Uint("node"), message.MaxNodes))
	in := stepRequest{company, stepping.Action{Do: action, Node: node}}
	if d.Has("id") {
		in.action.IDs = []uint64{d.Uint("id")}
	}

	switch {
	case action != stepping.Deliver && action != stepping.Drop && action != stepping.Timeout:
		d.Invalidf("invalid action %s: expected deliver, drop or timeout", message.Quote(action))
	case action == stepping.Drop && !d.Has("id"):
		d.Invalidf("the action drop needs the field id")
	case action == stepping.Timeout && !d.Has("node"):
		d.Invalidf("the action timeout needs the field node")
	}
	return in
}

func step(ctx context.Context, c *web.Call, _ web.Heap, in stepRequest) (stepResult, error) {
	h, _, err := c.View()
	if err != nil {
		return stepResult{}, err
	}
	steps, err := h.StepRaft(ctx, in.company, in.action)
	if err != nil {
		return stepResult{}, err
	}
	v, err := h.RaftLogs(ctx, in.company, raftlog.View{})
	return stepResult{steps[0], web.NonNil(v.Pending)}, err
}
