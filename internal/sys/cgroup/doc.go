// Package cgroup reads how much memory and processor time Linux leaves to a process, including the limits of control groups of
// versions 1 and 2. On other systems it finds nothing.
package cgroup
