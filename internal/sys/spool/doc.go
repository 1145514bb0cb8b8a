// Package spool holds and sorts more data than fits into memory.
//
// A [File] stays in memory while it is small, and then moves to a temporary file in the directory that os.TempDir names. Where the
// system allows it, that file has no name, so it disappears even if the process is killed. A [Sorter] is an external merge sort on
// top of a File. Neither is safe for concurrent use.
package spool
