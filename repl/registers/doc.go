// Package registers has the shell commands that use leaderless registers: reg.
package registers
