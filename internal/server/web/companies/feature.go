package companies

import (
	"slices"

	"dmalloc/internal/server/web"
)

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
