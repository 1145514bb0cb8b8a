package locks

import (
	"fmt"
	"maps"
	"slices"

	"dmalloc/message"
	"dmalloc/repl"
)

// The lines after a script's `lock` rely on it. If the script lacks the lock, it may not change data until it has acquired the
// lock after all, or has reached its `unlock`.

// missingLocks is the set of the locks whose `lock` command has failed in a script.
type missingLocks map[string]bool

// unnamed stands for the lock of a `lock` command whose name could not be parsed. No lock has this name.
const unnamed = ""

// lockName returns the name that a `lock` or `unlock` command has, or unnamed.
func lockName(c *repl.Command) string {
	if len(c.Args) == 0 {
		return unnamed
	}
	return c.Args[0].Text
}

// noteFailedLock records a `lock` that has failed, unless the shell already holds that lock.
func noteFailedLock(s *repl.Shell, c *repl.Command) {
	if c.Verb.Name != "lock" {
		return
	}
	name := lockName(c)
	if own := repl.StateOf[ownLocks](s)[name]; own == nil || own.isLost() {
		repl.StateOf[missingLocks](s)[name] = true
	}
}

// forgetMissing records that the script has acquired a lock, or no longer relies on it.
func forgetMissing(s *repl.Shell, name string) {
	missing := repl.StateOf[missingLocks](s)
	delete(missing, name)
	delete(missing, unnamed)
}

// lacksLock returns an error if the script has failed to acquire a lock.
func lacksLock(s *repl.Shell) error {
	const remedy = "the script cannot change data until it acquires the lock, or runs `unlock` on it"
	if missing := repl.StateOf[missingLocks](s); len(missing) > 0 {
		name := slices.Max(slices.Collect(maps.Keys(missing)))
		if name == unnamed {
			return fmt.Errorf("an earlier `lock` failed; %s", remedy)
		}
		return fmt.Errorf("lock %s was not acquired; %s", message.Quote(name), remedy)
	}
	return nil
}
