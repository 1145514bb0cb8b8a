//go:build !planted

package company

// Without the build tag planted (see plant.go), the injected bugs are false constants, so the compiler removes their code.
const (
	plantedTwice   = false
	plantedForget  = false
	plantedDirty   = false
	plantedOverlap = false
	plantedShort   = false
	plantedRevive  = false

	plantedBlindExpiry = false
)

func (c *Company) keepBefore()      {}
func (c *Company) short() *Snapshot { return nil }
