package control

import (
	"context"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Fault injects a fault that is described in the syntax of the shell, such as "slow 0 1 50ms". The fault heals after duration,
// or stays until Heal if duration is 0. Fault returns when all running nodes have applied it.
func (c *Client) Fault(ctx context.Context, words string, duration time.Duration) (f health.Fault, err error) {
	m := message.New(message.FAULT)
	m.Data = message.JSON(message.FaultRequest{Fault: words, ForMS: ceilMillis(duration)})
	err = c.query(ctx, m, &f)
	return f, err
}

// ceilMillis converts d to milliseconds. It rounds up, because 0 would mean "no limit".
func ceilMillis(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

// Return schedules a killed node to be revived, or a paused one to be resumed, after a delay. Nothing happens if the node is
// back by then.
func (c *Client) Return(ctx context.Context, id message.NodeID, after time.Duration) error {
	m := message.New(message.REVIVE)
	m.Value = uint64(id)
	m.Data = message.JSON(message.ReturnRequest{AfterMS: ceilMillis(after)})
	return c.send(ctx, m)
}

// Heal ends injected faults. words is the number of a fault, a kind of fault, or empty for all. Heal returns the faults that
// it ended, once all running nodes have applied the change.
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

// Monkey starts, stops or queries the launcher's chaos monkey, which breaks nodes and links while the cluster is in use. The
// result says what the monkey has done.
func (c *Client) Monkey(ctx context.Context, q message.MonkeyRequest) (state message.Monkey, err error) {
	m := message.New(message.MONKEY)
	m.Data = message.JSON(q)
	err = c.query(ctx, m, &state)
	return state, err
}

// Corrupt flips a bit in the memory of a running node, which finds and repairs the damage by itself. If the node is down, it flips
// bits in its data files instead. If seed is 0, the launcher chooses a random one.
func (c *Client) Corrupt(ctx context.Context, id message.NodeID, seed uint64) (d message.Damage, err error) {
	m := message.New(message.CORRUPT)
	m.Value = uint64(id)
	m.Data = message.JSON(message.CorruptRequest{Seed: seed})
	err = c.query(ctx, m, &d)
	return d, err
}
