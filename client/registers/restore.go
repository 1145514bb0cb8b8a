package registers

import (
	"context"
	"errors"
	"math"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// erasure is the error of RegisterAt for a register that a restore has erased.
type erasure struct{ error }

func (e erasure) Unwrap() error { return e.error }

// IsErased reports whether RegisterAt has failed because a restore has erased the register.
func IsErased(err error) bool { return errors.As(err, new(erasure)) }

// chooseTag returns a tag for a write of an unsigned register that begins now. It stores no new value.
func (rc RegisterClient) chooseTag(ctx context.Context, id message.RegisterID) (message.Tag, error) {
	run := rc.newCoordinator(id)
	defer run.close()
	c := run.call()
	c.Values = run.order.nearest(nil) // only the nearest replica returns a value that is larger than inlineBytes
	c.Inline = inlineBytes
	if err := run.run(ctx, registers.NewRead(c)); err != nil {
		return message.Tag{}, err
	}

	last := max(run.op.Result().Tag.TS, run.op.Floor())
	if last == math.MaxUint64 {
		return message.Tag{}, message.Errorf(message.Unsupported,
			"%s has reached the maximum timestamp and cannot be written again; use another register", id)
	}
	return message.Tag{TS: last + 1, Writer: rc.shared.writer, Op: run.number}, nil
}
