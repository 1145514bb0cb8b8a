package companies

import (
	"context"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// leaderTransfer is both the request and the response of a leadership transfer.
type leaderTransfer struct {
	Company message.CompanyID `json:"company"`
	Node    message.NodeID    `json:"node"`
}

func masterRoutes() []web.Route {
	return []web.Route{
		{
			Method:      "POST",
			Path:        "/v1/companies/{id}/lead",
			Name:        "lead",
			About:       "transfer the leadership of a company to one of its owners",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     "leadership is not stored data and can change at any time",
			RequestName: "TransferLeadershipRequest",
			Body:        []input.Field{{Name: "node", Kind: input.Count, Required: true, Example: "0", About: "the id of the node"}},
			Status:      http.StatusOK,
			Codes:       []message.Code{message.NoSuchNode},
			Handler:     web.Handle(decodeLead, lead),
		},
		{
			Method: "PUT",
			Path:   "/v1/master",
			Name:   "setMaster",
			About: "set the master (preferred leader): it leads every company that it owns, " +
				"and takes leadership back whenever it returns",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Keyed:   true,
			Body:    []input.Field{{Name: "node", Kind: input.Count, Required: true, Example: "0", About: "the id of the node"}},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NoSuchNode, message.Unsupported},
			Handler: web.Handle(decodeLeader, setMaster),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/master",
			Name:    "dropMaster",
			About:   "unset the master; the current leaders remain until the next election",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Keyed:   true,
			Status:  http.StatusNoContent,
			Codes:   []message.Code{message.Unsupported},
			Handler: web.HandleSimple(dropMaster),
		},
	}
}

// companyInPath returns the company that the path names.
func companyInPath(d *web.Decoder) message.CompanyID {
	id, err := strconv.ParseUint(d.Vars[0], 10, 32)
	if err != nil || id > message.MaxCompany {
		d.Invalidf("invalid company id %s: expected a number up to %d", message.Quote(d.Vars[0]), message.MaxCompany)
	}
	return message.CompanyID(id)
}

func decodeLeader(d *web.Decoder) message.NodeID {
	n := d.Uint("node")
	if n >= message.MaxNodes {
		d.Check(message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n))
	}
	return message.NodeID(n)
}

func decodeLead(d *web.Decoder) leaderTransfer {
	return leaderTransfer{companyInPath(d), decodeLeader(d)}
}

func lead(ctx context.Context, _ *web.Call, h web.Heap, in leaderTransfer) (leaderTransfer, error) {
	return in, h.Lead(ctx, in.Company, in.Node)
}

func setMaster(ctx context.Context, _ *web.Call, h web.Heap, node message.NodeID) (client.Mastery, error) {
	return h.LeadAll(ctx, node)
}

func dropMaster(ctx context.Context, _ *web.Call, h web.Heap) (web.None, error) {
	return web.None{}, h.ClearMaster(ctx)
}
