package locks

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"dmalloc/message"
	"dmalloc/repl"
)

// confirmLocks asks the cluster whether the shell still holds its locks, and returns their contexts. The contexts alone would show a
// forced release or a restore only at the next renewal, up to a third of the TTL later.
func confirmLocks(ctx context.Context, s *repl.Shell) (held []context.Context, err error) {
	own := repl.StateOf[ownLocks](s)
	if len(own) == 0 {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	for _, name := range slices.Sorted(maps.Keys(own)) {
		l := own[name]
		if !l.isLost() {
			now, err := s.Options.Heap.GetLock(ctx, name)
			if err != nil && message.CodeOf(err) != message.Missing {
				return nil, fmt.Errorf("lock %s could not be confirmed: %w", message.Quote(name), err)
			}
			l.gone = now.Token != l.Token()
		}
		if l.isLost() {
			return nil, fmt.Errorf("lock %s was lost; the shell cannot change data until it acquires the lock, or runs `unlock` on it",
				message.Quote(name))
		}
		held = append(held, l.Context())
	}
	return held, nil
}
