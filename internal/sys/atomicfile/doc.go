// Package atomicfile replaces files atomically: it writes a temporary file in the same directory, syncs it, renames it over the
// target, and syncs the directory. Readers see the old contents or the new ones, never a mixture.
//
// With [Replace], the caller chooses the file system, so that injected faults and simulated power failures reach every step. The
// caller also deals with temporary files that a crash leaves behind. In a user's directory nobody would, so use a [Draft] there.
package atomicfile
