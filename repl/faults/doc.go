// Package faults has the shell commands that inject and heal network, disk, clock and Byzantine faults, such as partition, disk
// and heal.
package faults
