package web

import (
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// leading is the answer when a node was made the leader of a company.
type leading struct {
	Company message.CompanyID `json:"company"`
	Node    message.NodeID    `json:"node"`
}

func masterRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/companies/{id}/lead", name: "lead", scope: full, unkeyed: leadership, about: "transfer the leadership of a company to one of its owners",
			body:   []field{{"node", count, must, "the id of the node"}},
			status: http.StatusOK, answer: leading{}, codes: memberCodes[:1], handle: (*call).lead},
		{method: "PUT", path: "/v1/master", name: "setMaster", scope: full, keyed: true, catalog: true, about: "set the master (preferred leader): it leads every company that it owns, and takes leadership back whenever it returns",
			body:   []field{{"node", count, must, "the id of the node"}},
			status: http.StatusOK, answer: client.Mastery{}, codes: memberCodes, handle: (*call).setMaster},
		{method: "DELETE", path: "/v1/master", name: "dropMaster", scope: full, keyed: true, catalog: true, about: "unset the master; the current leaders remain until the next election",
			status: http.StatusNoContent, codes: memberCodes[1:], handle: (*call).dropMaster},
	}
}

// company is the company in the path.
func (c *call) company() (message.CompanyID, error) {
	id, err := strconv.ParseUint(c.vars[0], 10, 32)
	if err != nil || id > message.MaxCompany {
		return 0, message.Errorf(message.InvalidArgument, "invalid company id %s: expected a number up to %d", message.Quote(c.vars[0]), message.MaxCompany)
	}
	return message.CompanyID(id), nil
}

// heir is the node in the body.
func (c *call) heir() (message.NodeID, error) {
	got, err := c.object()
	if err != nil {
		return 0, err
	}
	if got["node"] >= message.MaxNodes {
		return 0, message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", got["node"])
	}
	return message.NodeID(got["node"]), nil
}

func (c *call) lead() error {
	company, err := c.company()
	if err != nil {
		return err
	}
	node, err := c.heir()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := c.s.cfg.Heap.Lead(ctx, company, node); err != nil {
		return err
	}
	return c.json(http.StatusOK, leading{company, node})
}

func (c *call) setMaster() error {
	node, err := c.heir()
	if err != nil {
		return err
	}
	heap, err := c.heap(node)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	m, err := heap.LeadAll(ctx, node)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, m)
}

func (c *call) dropMaster() error {
	heap, err := c.heap()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.LeadFreely(ctx); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}
