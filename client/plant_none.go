//go:build !planted

package client

// Bugs that a test must find stand behind the build tag planted (plant.go). Here they are constants.
const (
	plantedSuccessor = false
)
