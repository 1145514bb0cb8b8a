package web

import (
	"context"
	"net/http"

	"dmalloc/client"
	"dmalloc/message"
)

func recoveryRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/companies/{id}/recover", name: "recover", scope: scopeFull, role: message.Admin, unkeyed: "a company without a majority cannot store a key, and a retry after the recovery is rejected and changes nothing",
			about:       "rebuild a company from its surviving replicas after it has permanently lost a majority of its owners. Unless yes is true, the request is rejected with a message that describes what may be lost",
			body:        []field{{name: "yes", kind: Bool, about: "accept the possible data loss"}},
			requestName: "RecoverCompanyRequest", status: http.StatusOK, codes: faultCodes, timeout: maxTimeout, handler: handle(decodeRecover, recoverCompany)},
	}
}

type recoverRequest struct {
	company   message.CompanyID
	confirmed bool
}

func decodeRecover(d *decoder) recoverRequest {
	d.allowEmptyBody()
	return recoverRequest{companyInPath(d), d.flag("yes")}
}

func recoverCompany(ctx context.Context, _ *call, h Heap, in recoverRequest) (client.Recovery, error) {
	return h.Recover(ctx, in.company, in.confirmed)
}
