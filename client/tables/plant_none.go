//go:build !planted

package tables

// Without the build tag planted, the injected bug of plant.go is compiled out.
const plantedSuccessor = false
