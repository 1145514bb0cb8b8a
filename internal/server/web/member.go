package web

import (
	"context"
	"net/http"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// membershipTimeout is for nodes that come and go: what they hold is copied.
const membershipTimeout = 2 * time.Minute

var memberCodes = []message.Code{message.NoSuchNode, message.Unsupported}

func memberRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/nodes", name: "addNode", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "start a new node, and wait until it has joined. Replicas move to it in the background",
			body:   []field{{name: "host", kind: Text, about: "the host on which to start the node (default: a host with a free slot)"}},
			status: http.StatusCreated, codes: memberCodes, timeout: membershipTimeout, handler: handle(decodeHost, addNode)},
		{method: "DELETE", path: "/v1/nodes/{id}", name: "removeNode", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "move a node's data to the other nodes, stop the node, and wait until both are done. The removal continues even if the request ends early",
			status: http.StatusOK, codes: memberCodes, timeout: membershipTimeout, handler: handle(decodeNode, removeNode)},
	}
}

func decodeHost(d *decoder) string {
	d.allowEmptyBody()
	host := d.text("host")
	requireLauncher(d)
	return host
}

func addNode(ctx context.Context, c *call, _ Heap, host string) (client.Node, error) {
	n, err := c.config().Control.AddNode(ctx, host, func(string) {}) // HTTP has nowhere to show progress
	n.Leads, n.Owns = nonNil(n.Leads), nonNil(n.Owns)
	return n, err
}

func removeNode(ctx context.Context, c *call, _ Heap, id message.NodeID) (client.Removal, error) {
	return c.config().Control.RemoveNode(ctx, id, func(string) {})
}
