//go:build planted

package node

import (
	"slices"
	"testing"

	"dmalloc/client"
	"dmalloc/client/locks"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/testing/planted"
)

func init() {
	planted.Init(func(name string) bool { return owner.Plant(name) || client.Plant(name) || Plant(name) })
}

// The other bugs of owners, holders and clients need real processes to show; internal/e2e has them.
func TestPlantedBugsFail(t *testing.T) {
	ofClients := slices.DeleteFunc(client.Plants(), func(name string) bool { return slices.Contains(locks.Plants(), name) })
	planted.Fail(t, append(ofClients, "hasty-all"), []planted.Bug{
		{Name: "hasty-all", Test: "TestAcksAll"},
		{Name: "loose-restore", Test: "TestRestore"},
	})
}
