//go:build !planted

package transport

// Planted bugs require the build tag planted (plant.go). Without it they are false constants, so the compiler removes the code
// that depends on them.
const (
	plantedMix         = false
	plantedAnyone      = false
	plantedDouble      = false
	plantedTorn        = false
	plantedLoop        = false
	plantedName        = false
	plantedIncarnation = false
	plantedUnsent      = false
)
