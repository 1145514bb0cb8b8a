package mem

import (
	"context"

	"dmalloc/internal/preload/ctlsock"
)

// attach always fails, because shared memory needs Linux.
func (r *Region) attach(context.Context, uint64) error { return ctlsock.ErrPlatform }

// populate is never reached, because no region can be attached.
func populate([]byte, Mode) bool { return false }
