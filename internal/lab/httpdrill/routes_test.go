package httpdrill

import (
	"slices"
	"testing"

	"dmalloc/internal/server/web"
	_ "dmalloc/internal/server/web/features"
)

// exemptions are the changing routes that no scenario uses, each with the reason (HTTPDRILL6).
func exemptions() map[string]string {
	const (
		fault  = "it starts or ends a fault; only the drill's script may, or the script would not reproduce the run"
		layout = "it moves replicas or leaders, on which the script's choice of victims and its majorities depend"
		pager  = "it needs a pager that keeps its lock, which faults take away; internal/integration checks pagers under failovers"
	)
	return map[string]string{
		"PUT /v1/pagers/{ns}/calls/{handle}":    pager,
		"PUT /v1/pagers/{ns}/documents/{id}":    pager,
		"DELETE /v1/pagers/{ns}/documents/{id}": pager,
		"POST /v1/snapshots/{id}/restore":       "it would undo the acknowledged changes of all other clients; the drill restores a snapshot after they have stopped",
		"PUT /v1/snapshot-schedule":             "it is a single setting of the cluster, and changing it deletes scheduled snapshots that are not the drill's",
		"POST /v1/companies/{id}/recover":       "it accepts the loss of acknowledged changes, which a drill must report",
		"POST /v1/nodes/{id}/kill":              fault,
		"POST /v1/nodes/{id}/revive":            fault,
		"POST /v1/nodes/{id}/pause":             fault,
		"POST /v1/nodes/{id}/resume":            fault,
		"POST /v1/nodes/{id}/corrupt":           fault,
		"POST /v1/faults":                       fault,
		"DELETE /v1/faults":                     fault,
		"DELETE /v1/faults/{id}":                fault,
		"POST /v1/monkey":                       fault,
		"DELETE /v1/monkey":                     fault,
		"POST /v1/nodes":                        layout,
		"DELETE /v1/nodes/{id}":                 layout,
		"PUT /v1/register-members":              layout,
		"POST /v1/companies/{id}/lead":          layout,
		"PUT /v1/master":                        layout,
		"DELETE /v1/master":                     layout,
	}
}

func changingRoutes() (all []string) {
	for _, op := range web.Operations() {
		if op.Changes {
			all = append(all, op.Method+" "+op.Path)
		}
	}
	return all
}

// HTTPDRILL6. TestDrillOverHTTP in cmd/dmalloc checks that the scenarios really use the routes that they list.
func TestEveryChangingRouteHasAScenarioOrAnExemption(t *testing.T) {
	served, used, exempt := changingRoutes(), Routes(), exemptions()
	for _, route := range served {
		if slices.Contains(used, route) == (exempt[route] != "") {
			t.Errorf("%s needs either a scenario in scenarios.go or a reason in exemptions, and not both", route)
		}
	}
	for route := range exempt {
		used = append(used, route)
	}
	for _, route := range used {
		if !slices.Contains(served, route) {
			t.Errorf("%s is listed, but the server has no such route", route)
		}
	}
}
