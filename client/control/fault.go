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
	m.Data = message.JSON(message.FaultRequest{Fault: words, ForMS: whole(lasts)})
	err = c.ask(ctx, m, &f)
	return f, err
}

// whole is a duration in milliseconds, rounded up: one that is too short to count must not become "for ever".
func whole(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

// Return revives a killed node, or resumes a paused one, after a time, unless somebody does so before.
func (c *Client) Return(ctx context.Context, id message.NodeID, after time.Duration) error {
	m := message.New(message.REVIVE)
	m.Value = uint64(id)
	m.Data = message.JSON(message.ReturnRequest{AfterMS: whole(after)})
	return c.tell(ctx, m)
}

// Heal ends faults: one by its number, all of a kind, or all if words is empty. It returns the faults that ended, when all
// running nodes know of it.
func (c *Client) Heal(ctx context.Context, words string) (ended []health.Fault, err error) {
	m := message.New(message.HEAL)
	m.Data = message.JSON(message.FaultRequest{Fault: words})
	err = c.ask(ctx, m, &ended)
	return ended, err
}

// Faults lists the active faults, oldest first.
func (c *Client) Faults(ctx context.Context) (all []health.Fault, err error) {
	err = c.ask(ctx, message.New(message.FAULTS), &all)
	return all, err
}

// clocksAgree is how far the launcher's clock may be off before times are corrected: an answer may be that late.
const clocksAgree = 500 * time.Millisecond

// Chronicle says what has happened after the happening with the number after, the oldest first; 0 asks for all that the launcher
// remembers, which are the last 256 things. If there is nothing new, it waits for that, up to wait. Times are by the clock of this
// machine.
func (c *Client) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.Happening, error) {
	m := message.New(message.CHRONICLE)
	m.Data = message.JSON(message.ChronicleRequest{After: after, WaitMS: whole(wait)})
	var all message.Chronicle
	if err := c.ask(ctx, m, &all); err != nil {
		return nil, err
	}
	return dated(all, time.Now().UnixMilli()), nil
}

// dated gives happenings the times of this machine, if the launcher's clock is another one.
func dated(all message.Chronicle, nowMS int64) []message.Happening {
	if ahead := all.NowMS - nowMS; max(ahead, -ahead) > clocksAgree.Milliseconds() {
		for i := range all.Happenings {
			all.Happenings[i].AtMS -= ahead
		}
	}
	return all.Happenings
}

// Announce puts a line into what Chronicle tells, of at most 200 bytes: a drill says there what it does.
func (c *Client) Announce(ctx context.Context, text string) error {
	m := message.New(message.ANNOUNCE)
	m.Data = []byte(text)
	return c.tell(ctx, m)
}

// Monkey starts or stops the launcher's monkey, which breaks nodes and links while people work, and says what it did.
func (c *Client) Monkey(ctx context.Context, q message.MonkeyRequest) (is message.Monkey, err error) {
	m := message.New(message.MONKEY)
	m.Data = message.JSON(q)
	err = c.ask(ctx, m, &is)
	return is, err
}

// Corrupt flips bits in the kept files of a node that is down. With seed 0 the launcher draws one.
func (c *Client) Corrupt(ctx context.Context, id message.NodeID, seed uint64) (d message.Damage, err error) {
	m := message.New(message.CORRUPT)
	m.Value = uint64(id)
	m.Data = message.JSON(message.CorruptRequest{Seed: seed})
	err = c.ask(ctx, m, &d)
	return d, err
}
