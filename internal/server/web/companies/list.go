package companies

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

type companyList struct {
	Companies []client.Company `json:"companies"`
}

type leaderList struct {
	Leaders []message.Tenure `json:"leaders"`
}

func companyRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/companies",
			Name:    "listCompanies",
			About:   "list the companies with their address ranges, owners, leaders, terms and usage",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.HandleSimple(listCompanies),
		},
	}
}

func historyRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/leaders",
			Name:    "listLeaders",
			About:   "list the election history: which node led each company, and when",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.HandleSimple(listLeaders),
		},
		{
			Method:      "GET",
			Path:        "/v1/graph.dot",
			Name:        "graph",
			About:       "get a graph of the heap or the cluster in the DOT language",
			Scope:       web.ScopeFull,
			Role:        message.ReadOnly,
			Query:       []web.Param{{Name: "what", About: "allocations (the default), cluster or elections"}},
			Status:      http.StatusOK,
			ContentType: "text/vnd.graphviz; charset=utf-8",
			Handler:     web.Handle(decodeGraph, graph),
		},
	}
}

func listCompanies(ctx context.Context, _ *web.Call, h web.Heap) (companyList, error) {
	all, err := h.Companies(ctx)
	all = web.NonNil(all)
	for i := range all {
		all[i].Owners = web.NonNil(all[i].Owners)
	}
	return companyList{all}, err
}

func listLeaders(ctx context.Context, _ *web.Call, h web.Heap) (leaderList, error) {
	all, err := h.Elections(ctx)
	return leaderList{web.NonNil(all)}, err
}

func decodeGraph(d *web.Decoder) string {
	view := cmp.Or(d.Query.Get("what"), "allocations")
	if !slices.Contains([]string{"allocations", "cluster", "elections"}, view) {
		d.Invalidf("unknown graph %s; use what=allocations, cluster or elections", message.Quote(view))
	}
	return view
}

func graph(ctx context.Context, c *web.Call, _ web.Heap, view string) ([]byte, error) {
	if c.Config().Graph == nil {
		return nil, message.Errorf(message.Unsupported, "this node does not support graphs")
	}
	dot, err := c.Config().Graph(ctx, view)
	return []byte(dot), err
}
