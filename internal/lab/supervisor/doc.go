// Package supervisor runs a user's program so that none of its processes outlives the caller.
//
//	caller ──control pipe──▶ dmalloc supervise ──▶ the program ──▶ its children, also those that call setsid
//	       ◀──status pipe───
//
// The supervisor is a process of its own and a child subreaper, so every orphan of the program becomes its child. When the program
// ends, or the control pipe closes, it kills its children until it has none. The kernel closes that pipe even if the caller is
// killed with SIGKILL. Signalling a process group would miss daemons, and a parent-death signal reaches only the direct child.
package supervisor
