package locks

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"dmalloc/internal/client/kv"
	"dmalloc/message"
)

// Limits and defaults.
const (
	MaxName    = 255 // bytes of a lock's name, and of a holder's
	MaxTTL     = 24 * time.Hour
	MaxWaiters = 4096 // acquisitions of one client that may wait at a time
	MaxList    = 1000 // locks on one page of a listing
	DefaultTTL = 10 * time.Second

	// NoWait as Options.Wait makes an acquisition fail at once if the lock is held.
	NoWait time.Duration = -1

	// MinTTL leaves time for a reply to arrive before the lock expires.
	MinTTL = 100 * time.Millisecond
	// maxToken excludes the numbers that have a special meaning in a check, such as "any existing version".
	maxToken = 1 << 62
)

// Options say how to acquire a lock. The zero value waits until the context ends.
type Options struct {
	// TTL is how long the lock lasts unless it is renewed, from 100 ms to MaxTTL. 0 means DefaultTTL.
	TTL time.Duration
	// Wait is how long to wait for a lock that is held. 0 means until the context ends, and NoWait not at all.
	Wait time.Duration
	// Holder tells people who has the lock. "" means HOST:PID. It grants nothing: a lock is not reentrant.
	Holder string
	// Waiting, if it is not nil, is called at most once, when the caller starts to wait for another holder.
	Waiting func(held Info)
}

// Check returns InvalidArgument if a lock with this name cannot be acquired with these options.
func (o Options) Check(name string) error {
	_, err := checkTTL(o.TTL)
	if err == nil && o.Holder != "" {
		err = checkText("holder", o.Holder)
	}
	return cmp.Or(checkName(name), err)
}

// Info describes a held lock.
type Info struct {
	Name   string
	Token  uint64 // the fencing token, which is larger than that of every earlier holder
	Holder string
	Left   time.Duration // until it expires, unless it is renewed
	// Waited is set by AcquireLock, where Left is the TTL. The lock lasts at least until Waited+Left after the start of the call.
	Waited time.Duration
}

// HeldError means that another holder has the lock. Its code is Taken.
type HeldError struct{ Info }

func (e *HeldError) Error() string {
	if e.Holder == "" { // only another attempt at the request saw the holder
		return fmt.Sprintf("lock %s was held by someone else", message.Quote(e.Name))
	}
	return fmt.Sprintf("lock %s is held by %s, and expires in %v unless it is renewed",
		message.Quote(e.Name), message.Quote(e.Holder), e.Left.Round(time.Millisecond))
}

// Unwrap is for message.CodeOf.
func (e *HeldError) Unwrap() error { return message.Errorf(message.Taken, "%s", e.Error()) }

// ErrLost matches the errors which say that a token does not hold its lock, or may no longer hold it. Their code is Fenced, and the
// call has changed nothing.
var ErrLost error = message.Errorf(message.Fenced, "the lock was lost")

type lostError string

func (e lostError) Error() string { return string(e) }
func (e lostError) Unwrap() error { return ErrLost }

// Lost returns the error for a token that does not hold its lock.
func Lost(name string, token uint64) error {
	return lostError(fmt.Sprintf("token %d does not hold lock %s: the token is wrong, the lock has expired or was released, "+
		"or the heap was restored; nothing was changed; acquire the lock again", token, message.Quote(name)))
}

func checkName(name string) error { return checkText("lock name", name) }

func checkText(field, s string) error {
	if s == "" || len(s) > MaxName || !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return message.Errorf(message.InvalidArgument,
			"invalid %s %s: expected 1 to %d bytes of UTF-8 text without control characters", field, message.Quote(s), MaxName)
	}
	return nil
}

// checkTTL validates a TTL, and returns it, or DefaultTTL for 0.
func checkTTL(ttl time.Duration) (time.Duration, error) {
	ttl = cmp.Or(ttl, DefaultTTL)
	if ttl < MinTTL || ttl > MaxTTL {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid lock TTL %v: expected %v to 24h; to hold a lock for longer, renew it", ttl, MinTTL)
	}
	return ttl, nil
}

// checkToken validates a lock's name and token.
func checkToken(name string, token uint64) error {
	if err := checkName(name); err != nil {
		return err
	}
	if token == 0 || token >= maxToken {
		return message.Errorf(message.InvalidArgument,
			"invalid lock token %d: use the token that you received when you acquired the lock", token)
	}
	return nil
}

// millis rounds up, so that a lock never lasts less than its holder believes.
func millis(d time.Duration) uint64 { return uint64((d + time.Millisecond - 1) / time.Millisecond) }

var defaultHolder = sync.OnceValue(func() string {
	host, _ := os.Hostname()                           // the process ID alone still helps
	return fmt.Sprintf("%.200s:%d", host, os.Getpid()) // the host is cut short, so that the result fits into MaxName
})

// schema is the system table of the locks. A table's keys are spread over the companies 1 to Companies-1, so all locks are in
// company 1.
var schema = &kv.Schema{
	Table:  message.Table{Name: "locks", ID: hex.EncodeToString([]byte(message.LockTable)), Companies: 2},
	Prefix: message.LockTable,
}

const keyPrefix = message.LockTable + string(rune(kv.SpaceKeys))

func keyOf(name string) []byte { return []byte(keyPrefix + name) }
func nameOf(key []byte) string { return string(key[len(keyPrefix):]) }

// record is a stored lock.
type record struct {
	Info
	request uint64 // identifies the acquisition, so that a caller that has missed the reply can recognise its own lock
	index   uint64 // the log index at which it was read
}

// encode returns a lock's stored value: the request in 8 bytes, followed by the holder.
func encode(request uint64, holder string) []byte {
	return append(binary.LittleEndian.AppendUint64(nil, request), holder...)
}

// decode is the inverse of encode. version and left are the key's version and remaining TTL.
func decode(name string, value []byte, version uint64, left time.Duration) record {
	r := record{Info: Info{Name: name, Token: version, Left: left}}
	if len(value) >= 8 {
		r.request = binary.LittleEndian.Uint64(value)
		r.Holder = string(value[8:])
	}
	return r
}
