//go:build !linux

package delay

import (
	"errors"
	"time"
)

func (*Injector) interceptSyncs() error { return errors.New("delaying syncs requires Linux") }

func preciseSleep() (sleep func(time.Duration), release func()) { return time.Sleep, func() {} }
