package keydrill

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	expiringPrefix = "e/"
	expiryClients  = 4
	// keysPerClient are used in turn. A rewritten key is read again a whole turn later, when a deposed leader has had its chance
	// to remove it.
	keysPerClient = 8

	shortestTTL = 150 * time.Millisecond
	longestTTL  = 400 * time.Millisecond
	renewedTTL  = time.Hour
	// afterDeadline is how long after a deadline a client looks for its effect.
	afterDeadline = clockTolerance + 20*time.Millisecond
)

// expiringKey is one of a client's keys.
type expiringKey struct {
	name string // "" if the client needs a new one
	last *put   // nil before the first write
}

// lead returns how long before a deadline to send a request, so that it races with the expiry. The window in which both are in
// the log together ranges from a millisecond to hundreds on a slow disk.
func (a *actor) lead() time.Duration {
	return time.Duration(a.rng.Int64N(int64(time.Millisecond) << a.rng.IntN(8)))
}

// expireKey gives a key a short TTL, and then ignores it, watches it go, or rewrites it at the last moment (KEYDRILL2, KEYDRILL3).
func (a *actor) expireKey(round int) {
	k := &a.keys[round%keysPerClient]
	a.removeSurvivor(k)
	if k.name == "" {
		*k = expiringKey{name: fmt.Sprintf("%s%d-%d", expiringPrefix, a.number, round)}
	}
	ttl := shortestTTL + time.Duration(a.rng.Int64N(int64(longestTTL-shortestTTL))).Truncate(time.Millisecond)
	if !a.write(k, ttl, client.AnyVersion) {
		return
	}
	a.w.count(func(f *Figures) { f.Expiring++ })
	first := k.last
	a.sleepUntil(first.call.start + ttl - a.lead())
	switch (a.number + round + round/keysPerClient) % 5 {
	case 0: // only the watchers see it go
		return
	case 1:
		a.get(first)
		a.sleepUntil(first.call.end + ttl)
		a.get(first)
	case 2:
		a.write(k, 0, client.AnyVersion)
	case 3:
		a.write(k, renewedTTL, client.AnyVersion)
	case 4:
		a.write(k, renewedTTL, first.version)
	}
	a.sleepUntil(first.call.end + ttl + afterDeadline)
	if k.name == "" {
		return
	}
	a.get(k.last)
	a.w.count(func(f *Figures) {
		if k.last != first {
			f.Rewritten++
		} else if n := len(first.reads); n > 0 && first.reads[n-1].value == 0 {
			f.Expired++
		}
	})
}

// survives reports whether a key's last write outlives its round.
func (k *expiringKey) survives() bool {
	return k.name != "" && k.last != nil && (k.last.ttl == 0 || k.last.ttl == renewedTTL)
}

// removeSurvivor checks and removes a key that an earlier round rewrote.
func (a *actor) removeSurvivor(k *expiringKey) {
	if !k.survives() {
		return
	}
	a.get(k.last)
	call, err := a.call(func(ctx context.Context, h *client.Heap) error {
		return h.TableRemove(ctx, a.w.table, k.name, client.AnyVersion)
	})
	if k.last.removal = call.start; err != nil {
		k.name = ""
	}
}

// write puts a new value, and reports whether that was acknowledged. If the outcome is unknown, the write may still arrive at any
// time, so the client gives up the key.
func (a *actor) write(k *expiringKey, ttl time.Duration, ifVersion uint64) bool {
	p := &put{key: k.name, value: a.w.nextValue.Add(1), ttl: ttl, removal: Never}
	var stored client.TableRow
	var err error
	p.call, err = a.call(func(ctx context.Context, h *client.Heap) (err error) {
		if value := strconv.AppendInt(nil, p.value, 10); ttl == 0 {
			stored, err = h.TablePut(ctx, a.w.table, p.key, value, ifVersion)
		} else {
			stored, err = h.TablePutTTL(ctx, a.w.table, p.key, value, ifVersion, ttl)
		}
		return err
	})
	conditional := ifVersion != client.AnyVersion
	switch {
	case conditional && message.CodeOf(err) == message.Conflict:
		k.last.reads = append(k.last.reads, read{call: p.call})
		return false
	case err != nil:
		k.name = ""
	case conditional:
		k.last.reads = append(k.last.reads, read{p.call, k.last.value, unknownTTL})
		fallthrough
	default:
		k.last, p.version = p, stored.Version
	}
	a.puts = append(a.puts, p)
	return err == nil
}

// get reads the key of a put, and records the answer if there is one.
func (a *actor) get(p *put) {
	var got client.TableRow
	call, err := a.call(func(ctx context.Context, h *client.Heap) (err error) {
		got, err = h.TableGet(ctx, a.w.table, p.key)
		return err
	})
	if err == nil {
		p.reads = append(p.reads, read{call, numberOf(got.Value), time.Duration(got.LeftMS) * time.Millisecond})
	} else if message.CodeOf(err) == message.Missing {
		p.reads = append(p.reads, read{call: call})
	}
}

// numberOf parses a value of the table. Anything else becomes a number that no client writes, which the checks then report.
func numberOf(value []byte) int64 {
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return -1 << 40
	}
	return n
}
