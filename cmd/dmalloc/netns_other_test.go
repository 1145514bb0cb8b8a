//go:build long && !linux

package main

import (
	"errors"
	"os"
)

func enterNetwork(*os.File) error { return errors.ErrUnsupported }
