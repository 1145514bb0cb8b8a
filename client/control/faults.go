package control

import (
	"context"
	"time"

	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// Fault begins a fault, described in the words of the shell's commands, such as "slow 0 1 50ms". It ends by itself after
// lasts, if that is not 0. Fault returns when all running nodes know of it.
func (c *Client) Fault(ctx context.Context, words string, lasts time.Duration) (f health.Fault, err error) {
	m := message.New(message.FAULT)
	m.Data = message.JSON(message.FaultRequest{Fault: words, ForMS: ceilMillis(lasts)})
	err = c.query(ctx, m, &f)
	return f, err
}

// ceilMillis is a duration in milliseconds, rounded up: one that is too short to count must not become "for ever".
func ceilMillis(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

// Return revives a killed node, or resumes a paused one, after a time, unless somebody does so before.
func (c *Client) Return(ctx context.Context, id message.NodeID, after time.Duration) error {
	m := message.New(message.REVIVE)
	m.Value = uint64(id)
	m.Data = message.JSON(message.ReturnRequest{AfterMS: ceilMillis(after)})
	return c.send(ctx, m)
}

// Heal ends faults: one by its number, all of a kind, or all if words is empty. It returns the faults that ended, when all
// running nodes know of it.
func (c *Client) Heal(ctx context.Context, words string) (ended []health.Fault, err error) {
	m := message.New(message.HEAL)
	m.Data = message.JSON(message.FaultRequest{Fault: words})
	err = c.query(ctx, m, &ended)
	return ended, err
}

// Faults lists the active faults, oldest first.
func (c *Client) Faults(ctx context.Context) (all []health.Fault, err error) {
	err = c.query(ctx, message.New(message.FAULTS), &all)
	return all, err
}

// Monkey starts or stops the launcher's monkey, which breaks nodes and links while people work, and says what it did.
func (c *Client) Monkey(ctx context.Context, q message.MonkeyRequest) (is message.Monkey, err error) {
	m := message.New(message.MONKEY)
	m.Data = message.JSON(q)
	err = c.query(ctx, m, &is)
	return is, err
}

// Corrupt flips bits in the kept files of a node that is down. With seed 0 the launcher draws one.
func (c *Client) Corrupt(ctx context.Context, id message.NodeID, seed uint64) (d message.Damage, err error) {
	m := message.New(message.CORRUPT)
	m.Value = uint64(id)
	m.Data = message.JSON(message.CorruptRequest{Seed: seed})
	err = c.query(ctx, m, &d)
	return d, err
}
