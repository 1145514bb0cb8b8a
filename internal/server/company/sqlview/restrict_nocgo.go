//go:build !cgo

package sqlview

import (
	"errors"

	"github.com/mattn/go-sqlite3"
)

// Without cgo, the driver is a stub that opens no database and says why. These let `go vet` check the program for another
// system, for which there is no C compiler.

func restrict(*sqlite3.SQLiteConn) error { return errors.ErrUnsupported }

func forbidden(error) bool { return false }

func outOfMemory(error) bool { return false }
