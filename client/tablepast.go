package client

import (
	"context"

	"dmalloc/client/internal/scope"
	"dmalloc/message"
)

// WithPast returns a context in which reads of memory, names, tables and documents see a snapshot. All other methods refuse that
// context with InvalidArgument. One goroutine may use it at a time.
func WithPast(ctx context.Context, p *Past) context.Context {
	return context.WithValue(ctx, scope.Key{}, p)
}

func pastOf(ctx context.Context) *Past {
	p, _ := ctx.Value(scope.Key{}).(*Past)
	return p
}

// inPast has f work with a table as a snapshot has it.
func inPast(p *Past, name string, find func(*message.Directory, string) (*shelf, error), f func(s *shelf) error) error {
	s, err := find(&message.Directory{Tables: p.Record.Tables}, name)
	if message.CodeOf(err) == message.Missing {
		return message.Errorf(message.Missing, "the snapshot has no table %s", message.Quote(name))
	}
	if err != nil {
		return err
	}
	return f(s)
}

var errPast = message.Errorf(message.InvalidArgument, "a snapshot does not change; restore it first")
