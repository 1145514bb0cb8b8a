package message

import "encoding/binary"

// The kinds of change feed, which the field Length of a FEED selects.
const (
	PlainFeed = 0 // changes in the log, as FeedRows
	LiveFeed  = 1 // changes of live documents, as FeedRows
	KeyFeed   = 2 // changes in the log, as FeedRows whose Edit is a FeedValue or empty
)

// FeedValue is what a KeyFeed reports about the value of a key that was set.
type FeedValue struct {
	Kind     uint64 // the type of the value
	Deadline uint64 // in Unix milliseconds; 0: the key does not expire
	Size     uint64 // of the value
	Data     []byte // empty if the value is too large for the feed
}

// Complete reports whether Data has the whole value. It does not if the value was too large for the feed.
func (v *FeedValue) Complete() bool { return uint64(len(v.Data)) == v.Size }

// AppendFeedValue encodes the kind, the deadline and the size as varints, followed by the data.
func AppendFeedValue(b []byte, v *FeedValue) []byte {
	for _, n := range [...]uint64{v.Kind, v.Deadline, v.Size} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, v.Data...)
}

// ParseFeedValue is the inverse of AppendFeedValue. The result's Data aliases b.
func ParseFeedValue(b []byte) (v FeedValue, ok bool) {
	for _, field := range [...]*uint64{&v.Kind, &v.Deadline, &v.Size} {
		var n int
		*field, n = binary.Uvarint(b)
		if n <= 0 {
			return FeedValue{}, false
		}
		b = b[n:]
	}
	v.Data = b

	inRange := v.Size <= MaxData && v.Deadline <= LastDeadline
	return v, inRange && (len(b) == 0 || v.Complete()) // the feed carries all of a value or none of it
}
