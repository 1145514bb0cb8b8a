//go:build !planted

package holder

// plantedDrops is constant without the build tag planted (see plant.go), so the compiler removes the bug.
const plantedDrops = false
