// Package memory has the shell commands that allocate, read, write, dump and name memory: t, m, f, w, r, d, cas, add, who and
// name.
package memory
