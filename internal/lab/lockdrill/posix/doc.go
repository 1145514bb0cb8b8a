// Package posix calls the C library for the programs of package lockdrill. The calls must go through the C library, because that
// is where dmalloc's preloaded library replaces them.
//
// Only the command imports this package. A test binary that contains cgo code needs the C linker, which is much slower than Go's.
package posix
