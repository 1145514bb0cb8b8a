// Package cgroup reads the memory limits of Linux control groups, of versions 1 and 2. On other systems it finds none.
package cgroup
