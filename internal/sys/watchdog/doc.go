// Package watchdog runs a command that must stop by a deadline, which its caller keeps extending. `dmalloc lock` uses it.
//
//	caller ◀──socket──▶ watchdog ──▶ the command ──▶ its descendants
//
// The watchdog is a separate process, so it enforces the deadline even if the caller is stopped, and it kills the command if the
// caller dies. On Linux it is a child subreaper: a descendant whose parent exits (an orphan) becomes the watchdog's child. So
// descendants cannot escape by detaching themselves.
//
// The command keeps the caller's descriptors and process group, so terminals, pipelines and job control work as if the caller were
// the command. The watchdog has a process group of its own, which Ctrl-Z does not stop.
//
// Deadlines are readings of boottime.Exact, which all processes share and which advances while the machine is suspended.
package watchdog
