//go:build !linux

package mapd

import "dmalloc/internal/preload/ctlsock"

// Keep always fails: mapd requires Linux.
func Keep() error { return ctlsock.ErrPlatform }

// Work always fails.
func Work() error { return ctlsock.ErrPlatform }
