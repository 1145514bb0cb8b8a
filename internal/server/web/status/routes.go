package status

import (
	"context"
	"net/http"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

type nodeList struct {
	Nodes []client.Node `json:"nodes"`
}

func statusRoutes(p *broadcasters) []web.Route {
	view := []web.Param{web.ViewParam}
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/nodes",
			Name:    "listNodes",
			About:   "list the nodes and their states",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.HandleSimple(listNodes),
		},
		{
			Method:    "GET",
			Path:      "/v1/status",
			Name:      "clusterStatus",
			About:     "report whether the cluster is healthy, what is missing, and which nodes to bring back. This works without a quorum",
			Scope:     web.ScopeFull,
			Role:      message.ReadOnly,
			Query:     view,
			Status:    http.StatusOK,
			Unlimited: true,
			Handler:   web.HandleSimple(clusterStatus),
		},
		{
			Method: "GET",
			Path:   "/v1/picture",
			Name:   "picture",
			About: "get the cluster view that the web page draws: verdict, nodes, companies, links, " +
				"faults and recent events. This works without a quorum",
			Scope:     web.ScopeFull,
			Role:      message.ReadOnly,
			Query:     view,
			Status:    http.StatusOK,
			Unlimited: true,
			Handler:   web.HandleSimple(getPicture),
		},
		{
			Method: "GET",
			Path:   "/v1/picture/watch",
			Name:   "watchPicture",
			About: "watch the cluster view as server-sent events: a state event with the response of GET /v1/picture, " +
				"then a change event for each update. A change is a JSON merge patch (RFC 7386), except that nodes, " +
				"companies and events are merged by id. A new state event follows any gap. " +
				"If timeout is set, the stream ends after that time",
			Scope:       web.ScopeFull,
			Role:        message.ReadOnly,
			Query:       view,
			Status:      http.StatusOK,
			ContentType: web.EventStream,
			Events:      &pictureStreamSchema,
			Codes:       []message.Code{message.Busy},
			Timeout:     web.MaxStreamTimeout,
			Unlimited:   true,
			MaxStreams:  maxViewers,
			Handler:     web.HandleRaw(p.watchPicture),
		},
	}
}

func listNodes(ctx context.Context, _ *web.Call, h web.Heap) (nodeList, error) {
	all, err := h.Nodes(ctx)
	all = web.NonNil(all)
	for i := range all {
		all[i].Leads = web.NonNil(all[i].Leads)
		all[i].Owns = web.NonNil(all[i].Owns)
	}
	return nodeList{all}, err
}

// clusterStatus responds with 200 even if the cluster is unhealthy, because the request itself has succeeded. Like getPicture, it
// ignores the usual client, and uses the one that ViewOf selects for the request's view (see doc.go).
func clusterStatus(ctx context.Context, c *web.Call, _ web.Heap) (health.Report, error) {
	h, _, err := c.View()
	if err != nil {
		return health.Report{}, err
	}
	return h.Status(ctx)
}

func getPicture(ctx context.Context, c *web.Call, _ web.Heap) (client.Picture, error) {
	h, _, err := c.View()
	if err != nil {
		return client.Picture{}, err
	}
	return h.Picture(ctx)
}
