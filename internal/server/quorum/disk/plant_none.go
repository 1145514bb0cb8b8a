//go:build !planted

package disk

// plantedUnsynced is a bug that only a build with the tag planted can have (plant.go).
const plantedUnsynced = false
