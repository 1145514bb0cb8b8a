//go:build !planted

package translog

// Without the build tag planted (see plant.go), the planted bugs are false constants, so the compiler removes their code.
const (
	plantedStray = false
	plantedBlind = false
	plantedEdge  = false
)
