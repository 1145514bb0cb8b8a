// Package zstd replaces github.com/DataDog/zstd, through a directive in dmalloc's go.mod.
//
// Both versions of Pebble import that module whenever cgo is enabled, and its C code takes as long to compile as SQLite.
// dmalloc never configures Pebble to use Zstandard. This module provides the functions that Pebble calls, in pure Go and
// with the same data format.
//
// It is a separate module, which ./... does not match. Its test is in internal/server/snapshots/chunkstore, and goes through Pebble.
package zstd
