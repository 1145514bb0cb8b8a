//go:build !linux

package uffd

import "errors"

var errPlatform = errors.New("userfaultfd requires Linux")

// FD is a userfaultfd, which this system does not have.
type FD int

// OpenDevice always fails.
func OpenDevice() (int, error) { return -1, errPlatform }

// New always fails.
func New(func() (int, error)) (FD, error) { return -1, errPlatform }

// Close does nothing.
func (FD) Close() {}
