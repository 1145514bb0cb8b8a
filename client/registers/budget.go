package registers

import (
	"context"
	"errors"
	"fmt"

	"dmalloc/internal/command/replybudget"
)

// longValueError ends a brief read. It is the size of the value, or the largest possible size if that is unknown.
type longValueError int

func (e longValueError) Error() string { return fmt.Sprintf("the value has up to %d bytes", int(e)) }

// withinBudget reads a register within the memory that ctx allows for replies. See [replybudget.Read] for brief.
func withinBudget(ctx context.Context, read func(brief bool) (Register, error)) (Register, error) {
	var got Register
	fetch := func(brief bool) (size int, omitted bool, err error) {
		got, err = read(brief)
		if long, ok := errors.AsType[longValueError](err); ok {
			return int(long), true, nil
		}
		return len(got.Value), false, err
	}
	if err := replybudget.Fetch(ctx, fetch, func() { got = Register{} }); err != nil {
		return Register{}, err
	}
	return got, nil
}
