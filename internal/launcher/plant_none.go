//go:build !planted

package launcher

// Without the build tag planted, the injected bug of plant.go is compiled out.
const plantedBlind = false
