// Package faults reads the userfaultfds of programs, and routes each page fault to the mapping in which it occurred. A process has
// one userfaultfd for all its mappings of shared memory, so that a mapping costs it no descriptor.
package faults
