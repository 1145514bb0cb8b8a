package companies

import (
	"context"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// Heap is what these routes need of the node's client.
type Heap interface {
	Companies(ctx context.Context) ([]client.Company, error)
	Elections(ctx context.Context) ([]message.Tenure, error)
	// Lead transfers a company's leadership. LeadAll sets the master (preferred leader), and ClearMaster unsets it.
	Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error
	LeadAll(ctx context.Context, node message.NodeID) (client.Mastery, error)
	ClearMaster(ctx context.Context) error
	// Recover rebuilds a company that has lost its majority from the surviving replicas. Without yes, it fails with a description of the
	// data that may be lost.
	Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error)
}

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: slices.Concat(companyRoutes(), recoveryRoutes(), masterRoutes(), historyRoutes()),
		TypeNames: map[string]string{
			"admin.Company":            "Company",
			"companies.companyList":    "CompanyList",
			"admin.Moving":             "ReplicaMove",
			"admin.Recovery":           "RecoverCompanyResult",
			"admin.RegisterRecovery":   "RegisterRecovery",
			"admin.Survivor":           "SurvivingReplica",
			"companies.leaderTransfer": "TransferLeadershipResult",
			"admin.Mastery":            "SetMasterResult",
			"message.Tenure":           "LeaderTerm",
			"companies.leaderList":     "LeaderHistory",
		},
	}
}
