package batch

import (
	"errors"
	"fmt"
	"slices"
)

// Error is the error of a batch in which some elements failed. All other elements have succeeded.
type Error struct {
	Errors []error // one for each element of the batch; nil for those that succeeded
}

func (e *Error) Error() string {
	first := e.first()
	failed := 0
	for _, err := range e.Errors {
		if err != nil {
			failed++
		}
	}
	return fmt.Sprintf("%d of %d elements of the batch failed, and %d succeeded; element %d failed first: %v",
		failed, len(e.Errors), len(e.Errors)-failed, first, e.Unwrap())
}

// Unwrap returns the error of the first element that failed.
func (e *Error) Unwrap() error {
	if i := e.first(); i >= 0 {
		return e.Errors[i]
	}
	return nil
}

// first returns the index of the first element that failed, or -1.
func (e *Error) first() int {
	return slices.IndexFunc(e.Errors, func(err error) bool { return err != nil })
}

// Join returns an *Error if any of errs is not nil.
func Join(errs []error) error {
	if e := (Error{errs}); e.first() >= 0 {
		return &Error{errs}
	}
	return nil
}

// ErrorAt returns the error of element i of a batch that returned err.
func ErrorAt(err error, i int) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Errors[i]
	}
	return err
}
