//go:build !linux

package compare

// fileSystem cannot determine the type on this platform.
func fileSystem(string) string { return "an unknown file system" }
