// Package sharedmem has the shell commands that manage the shared memory of programs: map, unmap, maps, page and hot.
package sharedmem
