package companies

import (
	"context"
	"net/http"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

func recoveryRoutes() []web.Route {
	return []web.Route{
		{
			Method: "POST",
			Path:   "/v1/companies/{id}/recover",
			Name:   "recover",
			About: "rebuild a company from its surviving replicas after it has permanently lost a majority of its owners, " +
				"and the registers that lost their quorum with them. " +
				"Unless yes is true, the request is rejected with a message that describes what may be lost",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     "a company without a majority cannot store a key, and a retry after the recovery is rejected and changes nothing",
			RequestName: "RecoverCompanyRequest",
			Body:        []input.Field{{Name: "yes", Kind: input.Bool, About: "accept the possible data loss"}},
			Status:      http.StatusOK,
			Codes:       []message.Code{message.Unsupported},
			Timeout:     web.MaxTimeout,
			Long:        true,
			Handler:     web.Handle(decodeRecover, recoverCompany),
		},
	}
}

type recoverRequest struct {
	company   message.CompanyID
	confirmed bool
}

func decodeRecover(d *web.Decoder) recoverRequest {
	d.AllowEmptyBody()
	return recoverRequest{companyInPath(d), d.Flag("yes")}
}

func recoverCompany(ctx context.Context, _ *web.Call, h web.Heap, in recoverRequest) (client.Recovery, error) {
	return h.Recover(ctx, in.company, in.confirmed)
}
