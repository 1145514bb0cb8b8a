//go:build !planted

package chunkstore

// plantedSplitBatch is a bug that can be enabled only with the build tag planted (plant.go). Here it is a constant, so the
// compiler removes the code that depends on it.
const plantedSplitBatch = false

func (*Store) splitBatch() {}
