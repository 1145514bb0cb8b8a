//go:build !linux || !cgo

package posix

import "errors"

// Object is never used on this platform, because lockdrill.Start fails.
type Object struct{}

func (Object) Open(string) error  { return errors.ErrUnsupported }
func (Object) InitMutex() error   { return errors.ErrUnsupported }
func (Object) LockMutex() error   { return errors.ErrUnsupported }
func (Object) RepairMutex() error { return errors.ErrUnsupported }
func (Object) UnlockMutex() error { return errors.ErrUnsupported }
func (Object) LockFile() error    { return errors.ErrUnsupported }
func (Object) UnlockFile() error  { return errors.ErrUnsupported }
