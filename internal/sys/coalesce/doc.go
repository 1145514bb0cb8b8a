// Package coalesce lets the timers of a machine's nodes fire together. Waking an idle process, or an idle processor, costs far more
// than what it then does. So whatever is repeated waits for a multiple of its period, counted from the same moment in all processes.
package coalesce
