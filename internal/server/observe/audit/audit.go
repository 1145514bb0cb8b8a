package audit

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"dmalloc/message"
)

// Part is the value of the attribute "part" on every line of this package.
const Part = "requests"

const (
	burst    = 100         // lines of one kind that may follow each other at once
	interval = time.Second // between lines of one kind after a burst
	maxText  = 256         // bytes of an attribute
)

// kind is a kind of line.
type kind int

const (
	slow kind = iota
	administrative
	destructive
	refused
	numKinds
)

var kinds = [numKinds]struct {
	level   slog.Level
	message string
}{
	slow:           {slog.LevelWarn, "slow request"},
	administrative: {slog.LevelInfo, "administrative request"},
	destructive:    {slog.LevelInfo, "destructive request"},
	refused:        {slog.LevelWarn, "access refused"},
}

// Log is the request log of one node. It is safe for concurrent use.
type Log struct {
	log       *slog.Logger
	directory func() *message.Directory

	mu     sync.Mutex // guards what follows
	limits [numKinds]limit
	stages [maxStages]stages // the times of recent requests in replicas, for Answered; a ring buffer
	next   int               // the index in stages to write next
}

// limit is a token bucket that holds burst tokens and gains one every interval. Instead of a count, it stores the time at which
// it is full again, so taking a token moves that time forward by one interval.
type limit struct {
	full    time.Time // when the bucket is full again
	omitted int       // lines dropped since the last one that was written
}

// New returns a Log. directory supplies the names and key types of tables.
func New(log *slog.Logger, directory func() *message.Directory) *Log {
	return &Log{log: log.With("part", Part), directory: directory}
}

// Caller says who has sent a request.
type Caller struct {
	Address    string
	Credential string // "" if it presented none, or none that was accepted
}

// Request describes a request. Target may be empty.
type Request struct {
	Caller
	Name, Target string
}

// Refused logs a connection or a request that the caller's credentials did not permit.
func (l *Log) Refused(r Request, why string) { l.request(refused, r, "reason", why) }

// Finished logs the result of a request: as administrative if admin is true, and otherwise as destructive.
func (l *Log) Finished(r Request, admin bool, result string) {
	k := destructive
	if admin {
		k = administrative
	}
	l.request(k, r, "result", result)
}

// request logs a line of kind k about r. It ends with an attribute that has the given name, and outcome as its value.
func (l *Log) request(k kind, r Request, name, outcome string) {
	l.write(k, func() []slog.Attr {
		return texts("request", r.Name, "target", r.Target, "caller", r.Address, "credential", r.Credential, name, outcome)
	})
}

// texts turns pairs of a name and a value into attributes, and leaves out empty values (AUDIT3).
func texts(pairs ...string) (all []slog.Attr) {
	for i := 0; i < len(pairs); i += 2 {
		if value := pairs[i+1]; len(value) > maxText {
			all = append(all, slog.String(pairs[i], value[:maxText]+"…"))
		} else if value != "" {
			all = append(all, slog.String(pairs[i], value))
		}
	}
	return all
}

// write logs a line unless its kind is over the limit (AUDIT2), in which case it does not call describe.
func (l *Log) write(k kind, describe func() []slog.Attr) {
	omitted, ok := l.admit(k, time.Now())
	if !ok {
		return
	}
	attrs := describe()
	if omitted > 0 {
		attrs = append(attrs, slog.Int("omitted", omitted))
	}
	l.log.LogAttrs(context.Background(), kinds[k].level, kinds[k].message, attrs...)
}

// admit takes a token for a line of kind k. If there is one, it also returns how many lines were omitted before this one.
func (l *Log) admit(k kind, now time.Time) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := &l.limits[k]
	debt := max(0, b.full.Sub(now)) // one interval for each missing token
	if debt > (burst-1)*interval {  // less than one token is left
		b.omitted++
		return 0, false
	}
	omitted = b.omitted
	*b = limit{full: now.Add(debt + interval)}
	return omitted, true
}
