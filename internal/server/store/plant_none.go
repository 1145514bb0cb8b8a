//go:build !planted

package store

// A bug that a test must find stands behind the build tag planted (plant.go). Here it is a constant, and what asks for it is not
// even compiled.
const plantedSplitBatch = false

func (*Store) splitBatch() {}
