//go:build planted

package daemon

import (
	"fmt"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/launcher"
	"dmalloc/internal/server/company/logfile"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/internal/transport"
	"dmalloc/node"
)

// Plant enables a deliberate bug for the whole process, in whichever package has it. The empty name enables none.
func Plant(name string) error {
	if name == "" {
		return nil
	}

	packages := []func(name string) bool{
		owner.Plant,
		node.Plant,
		company.Plant,
		transport.Plant,
		client.Plant,
		launcher.Plant,
		logfile.Plant,
		disk.Plant,
	}
	for _, plant := range packages {
		if plant(name) {
			return nil
		}
	}
	if err := registers.Plant(name); err == nil {
		return nil
	}

	known := slices.Concat(
		owner.Plants(), node.Plants(), company.Plants(), transport.Plants(), client.Plants(), launcher.Plants(),
		logfile.Plants(), disk.Plants(), registers.Plants(),
	)
	return fmt.Errorf("unknown planted bug DMALLOC_PLANT=%s: expected one of %v", name, known)
}
