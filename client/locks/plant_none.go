//go:build !planted

package locks

// Without the build tag planted, the injected bug of plant.go is compiled out.
const plantedUnchecked = false
