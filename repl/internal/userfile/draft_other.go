//go:build !linux

package userfile

import (
	"errors"
	"os"
)

// newUnnamedDraft fails, because only Linux can give a name to a file that has none.
func newUnnamedDraft(string, os.FileMode) (d *draft, ok bool) { return nil, false }

func (*draft) link(string) error { return errors.ErrUnsupported }
