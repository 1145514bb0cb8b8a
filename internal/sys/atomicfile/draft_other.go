//go:build !linux

package atomicfile

import (
	"errors"
	"os"
)

// newUnnamedDraft fails, because only Linux can give a name to a file that has none.
func newUnnamedDraft(string, os.FileMode) (d *Draft, ok bool) { return nil, false }

func (*Draft) link(string) error { return errors.ErrUnsupported }
