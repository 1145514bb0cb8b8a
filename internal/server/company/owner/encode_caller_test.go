package owner

import (
	"testing"

	"dmalloc/message"
)

// An owner that runs an older program stops at an entry with a field that it does not know.
func TestEntriesRecordTheCallerOnlyInItsFormat(t *testing.T) {
	m := message.New(message.WRITE)
	m.Caller = message.AdminCaller

	for format, want := range map[int]message.Caller{message.CallerFormat - 1: message.AnyCaller, message.CallerFormat: message.AdminCaller} {
		entry, err := encodeEntry(&message.Batch{Format: format}, []request{{m: m}}, 0)
		if err != nil {
			t.Fatal(err)
		}
		b, err := message.DecodeBatch(entry)
		if err != nil {
			t.Fatal(err)
		}
		if got := b.Messages[0].Caller; got != want {
			t.Errorf("format %d: the entry has the caller %d, want %d", format, got, want)
		}
	}
}
