//go:build !planted

package locks

// Without the build tag planted, the injected bugs of plant.go are compiled out.
const (
	plantedUnchecked = false
	plantedKept      = false
	plantedStuck     = false
)
