package web

import (
	"context"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// leaderTransfer is the answer when a node was made the leader of a company.
type leaderTransfer struct {
	Company message.CompanyID `json:"company"`
	Node    message.NodeID    `json:"node"`
}

func masterRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/companies/{id}/lead", name: "lead", scope: scopeFull, role: message.Admin, unkeyed: "leadership is not stored data and can change at any time",
			about:       "transfer the leadership of a company to one of its owners",
			body:        []field{{name: "node", kind: Count, required: true, example: "0", about: "the id of the node"}},
			requestName: "TransferLeadershipRequest", status: http.StatusOK, codes: memberCodes[:1], handler: handle(decodeLead, lead)},
		{method: "PUT", path: "/v1/master", name: "setMaster", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "set the master (preferred leader): it leads every company that it owns, and takes leadership back whenever it returns",
			body:   []field{{name: "node", kind: Count, required: true, example: "0", about: "the id of the node"}},
			status: http.StatusOK, codes: memberCodes, handler: handle(decodeLeader, setMaster)},
		{method: "DELETE", path: "/v1/master", name: "dropMaster", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "unset the master; the current leaders remain until the next election",
			status: http.StatusNoContent, codes: memberCodes[1:], handler: handleSimple(dropMaster)},
	}
}

// companyInPath returns the company that the path names.
func companyInPath(d *decoder) message.CompanyID {
	id, err := strconv.ParseUint(d.vars[0], 10, 32)
	if err != nil || id > message.MaxCompany {
		d.invalidf("invalid company id %s: expected a number up to %d", message.Quote(d.vars[0]), message.MaxCompany)
	}
	return message.CompanyID(id)
}

func decodeLeader(d *decoder) message.NodeID {
	n := d.uint("node")
	if n >= message.MaxNodes {
		d.check(message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n))
	}
	return message.NodeID(n)
}

func decodeLead(d *decoder) leaderTransfer { return leaderTransfer{companyInPath(d), decodeLeader(d)} }

func lead(ctx context.Context, _ *call, h Heap, in leaderTransfer) (leaderTransfer, error) {
	return in, h.Lead(ctx, in.Company, in.Node)
}

func setMaster(ctx context.Context, _ *call, h Heap, node message.NodeID) (client.Mastery, error) {
	return h.LeadAll(ctx, node)
}

func dropMaster(ctx context.Context, _ *call, h Heap) (none, error) {
	return none{}, h.LeadFreely(ctx)
}
