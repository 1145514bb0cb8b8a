//go:build !linux || !cgo

package lockdrill

// Serve is never called on this platform, because Start fails.
func Serve(name, lock, id string) {}
