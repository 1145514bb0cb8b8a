// Package spool holds and sorts more data than fits into memory.
//
// A [File] stays in memory while it is small, and then moves to a temporary file. Where the system allows it, that file has no name,
// so it disappears even if the process is killed. A [Sorter] is an external merge sort on top of a File. Neither is safe for
// concurrent use.
//
// A server puts one [Budget] into the contexts of its requests. It chooses the directory, and bounds the memory and the disk space of
// all files together. A write beyond it fails immediately, because tasks that wait for each other's space would deadlock.
package spool
