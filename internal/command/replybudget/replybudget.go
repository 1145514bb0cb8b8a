package replybudget

import (
	"context"

	"dmalloc/internal/sys/caller"
	"dmalloc/message"
)

// Budget is the memory for the replies of one command. Its methods are safe for concurrent use.
type Budget interface {
	// TryAdvance takes an advance, if one is free. The caller must then call EndAdvance.
	TryAdvance() bool
	EndAdvance()
	// TryCharge adds a reply of n bytes to what the command holds, if that is possible without waiting.
	TryCharge(n int) bool
	// Charge is TryCharge, but waits for the memory. It fails with Busy if ctx ends first.
	Charge(ctx context.Context, n int) error
}

// Payer is a caller.Caller whose reads may have a budget.
type Payer interface {
	ReplyBudget() Budget // nil if there is none
}

// budgetOf returns the budget of the caller of ctx, or nil.
func budgetOf(ctx context.Context) Budget {
	if p, ok := caller.From(ctx).(Payer); ok {
		return p.ReplyBudget()
	}
	return nil
}

// Read makes one read, and returns the size of its data. If brief is set, it may omit data that exceeds message.ShortData, and
// then reports that. It is called at most twice, and the second result replaces the first.
type Read func(brief bool) (size int, omitted bool, err error)

// Fetch calls read within the budget of ctx, if there is one. It calls drop to discard a result for which there is no memory yet.
func Fetch(ctx context.Context, read Read, drop func()) error {
	b := budgetOf(ctx)
	if b == nil {
		_, _, err := read(false)
		return err
	}

	size, charged, err := tryFetch(b, read)
	if err != nil || charged {
		return err
	}

	drop()
	if err := b.Charge(ctx, size); err != nil {
		return err
	}
	_, _, err = read(false)
	return err
}

// tryFetch makes the first read, and reports whether its result is complete and charged.
func tryFetch(b Budget, read Read) (size int, charged bool, err error) {
	advanced := b.TryAdvance()
	if advanced {
		defer b.EndAdvance()
	}
	size, omitted, err := read(!advanced)
	if err != nil || omitted {
		return size, false, err
	}
	return size, b.TryCharge(size), nil
}

// Sender sends a message to a company, as rpc.Client does.
type Sender interface {
	Do(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error)
}

// Do is Fetch for a GET, a SCAN or a GATHER, which it sends through s.
func Do(ctx context.Context, s Sender, company message.CompanyID, m *message.Message) (*message.Message, error) {
	var a *message.Message
	read := func(brief bool) (size int, omitted bool, err error) {
		if brief {
			m.Flags |= message.Brief
		}
		a, err = s.Do(ctx, company, m)
		m.Flags &^= message.Brief

		switch {
		case err != nil:
			return 0, false, err
		case a.Omitted():
			return int(a.Size), true, nil
		}
		return len(a.Data), false, nil
	}
	err := Fetch(ctx, read, func() { a = nil })
	return a, err
}
