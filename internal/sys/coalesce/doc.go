// Package coalesce aligns the timers of all nodes on a machine. Waking an idle process or CPU costs far more than the periodic
// work that it then does. So periodic tasks run at multiples of their period, counted from the same epoch in all processes.
package coalesce
