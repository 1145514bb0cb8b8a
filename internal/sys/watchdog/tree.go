package watchdog

import (
	"slices"
	"syscall"
)

// Tree is the descendants of this process, for a caller that supervises a command itself. The caller must be a child subreaper, and
// must not wait for children in any other way while it uses a Tree.
type Tree struct{ family family }

// NewTree returns the tree in which the process with the ID command is the one whose status counts.
func NewTree(command int) *Tree { return &Tree{family{command: command}} }

// Reap collects the children that have ended, and reports whether any are left.
func (t *Tree) Reap() (left bool) { return t.family.reap() }

// Status returns how the command ended, once it has been reaped.
func (t *Tree) Status() (status syscall.WaitStatus, ended bool) {
	return t.family.status, t.family.ended
}

// Terminate sends SIGTERM to each descendant that has not had it from an earlier call, unless spare returns true for it.
func (t *Tree) Terminate(spare func(pid int) bool) {
	t.family.terminate(slices.DeleteFunc(descendants(), spare))
}

// Kill ends and reaps all descendants.
func (t *Tree) Kill() { t.family.kill() }
