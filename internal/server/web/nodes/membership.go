package nodes

import (
	"context"
	"net/http"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

var memberCodes = []message.Code{message.NoSuchNode, message.Unsupported}

func memberRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "POST",
			Path:    "/v1/nodes",
			Name:    "addNode",
			About:   "start a new node, and wait until it has joined. Replicas move to it in the background",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Body: []input.Field{
				{Name: "host", Kind: input.Text, About: "the host on which to start the node (default: a host with a free slot)"},
				{Name: "zone", Kind: input.Text, About: "the zone of that host (default: its zone in the hostfile)"},
			},
			Status:  http.StatusCreated,
			Codes:   memberCodes,
			Timeout: web.FileTimeout,
			Handler: web.Handle(decodeHost, addNode),
		},
		{
			Method: "DELETE",
			Path:   "/v1/nodes/{id}",
			Name:   "removeNode",
			About: "move a node's data to the other nodes, stop the node, and wait until both are done. " +
				"The removal continues even if the request ends early",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Status:  http.StatusOK,
			Codes:   memberCodes,
			Timeout: web.FileTimeout,
			Handler: web.Handle(decodeNode, removeNode),
		},
	}
}

// decodeHost returns the host of a new node, followed by " zone=ZONE" if the request names a zone.
func decodeHost(d *web.Decoder) string {
	d.AllowEmptyBody()
	host := d.Text("host")
	if zone := d.Text("zone"); zone != "" {
		host += " zone=" + zone
	}
	requireLauncher(d)
	return host
}

// addNode asks the launcher, which is Config().Control, to start a node.
func addNode(ctx context.Context, c *web.Call, _ web.Heap, host string) (n client.Node, err error) {
	err = whileAvailable(ctx, c, message.NoNode, func(ctx context.Context) (err error) {
		n, err = c.Config().Control.AddNode(ctx, host, func(string) {}) // HTTP has nowhere to show progress
		return err
	})
	n.Leads = web.NonNil(n.Leads)
	n.Owns = web.NonNil(n.Owns)
	return n, err
}

func removeNode(ctx context.Context, c *web.Call, _ web.Heap, id message.NodeID) (r client.Removal, err error) {
	err = whileAvailable(ctx, c, id, func(ctx context.Context) (err error) {
		r, err = c.Config().Control.RemoveNode(ctx, id, func(string) {})
		return err
	})
	return r, err
}

// whileAvailable runs a change of membership, which may take long because it copies data. It stops waiting if the change cannot
// make progress because the directory or a company of node id is unavailable. id is NoNode for a node that is being added.
func whileAvailable(ctx context.Context, c *web.Call, id message.NodeID, change func(context.Context) error) error {
	cluster, _, err := c.View() // a client that sees the whole cluster, even during an injected partition
	if err != nil {
		return err
	}
	return control.WhileAvailable(ctx, cluster.Status, id, change)
}
