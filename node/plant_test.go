//go:build planted

package node

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/testing/planted"
)

func init() {
	planted.Init(func(name string) bool { return owner.Plant(name) || client.Plant(name) || Plant(name) })
}

// The other bugs of owners, holders and clients need real processes to show; cmd/dmalloc has them.
func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, []string{"hasty-all", "loose-restore"}, []planted.Bug{
		{Name: "hasty-all", Test: "TestAcksAll"},
		{Name: "loose-restore", Test: "TestRestore"},
	})
}
