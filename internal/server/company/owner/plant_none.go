//go:build !planted

package owner

// The build tag planted enables the injected bugs of plant.go. Without it, the flags are constants, and the compiler removes the
// code that depends on them.
const (
	plantedEarly = false
	plantedStale = false
	plantedHasty = false
)
