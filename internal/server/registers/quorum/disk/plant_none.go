//go:build !planted

package disk

// plantedUnsynced is a bug that can be enabled only with the build tag planted (plant.go).
const plantedUnsynced = false
