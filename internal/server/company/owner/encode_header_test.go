package owner

import (
	"testing"

	"dmalloc/message"
)

// Owners check the access to protected memory when they apply an entry.
func TestEntriesRecordTheCaller(t *testing.T) {
	m := message.New(message.WRITE)
	m.Caller = message.AdminCaller

	entry, err := encodeEntry(&message.Batch{Format: message.LatestFormat}, []request{{m: m}}, 0)
	must(t, err)
	b, err := message.DecodeBatch(entry)
	must(t, err)
	if got := b.Messages[0].Caller; got != message.AdminCaller {
		t.Errorf("the entry has the caller %d, want %d", got, message.AdminCaller)
	}
}

// The previous release must stop at the entry that raises the format. It would otherwise refuse the raise, and go on.
func TestTheEntryOfARaiseHasTheNewFormat(t *testing.T) {
	r := &Replica{host: &Host{cfg: Config{Format: func() int { return message.PreviousFormat }}}}
	raise := message.New(message.UPGRADE)
	raise.Value = message.LatestFormat
	other := message.New(message.MASTER)
	other.Value = message.LatestFormat

	if got := r.entryFormat([]request{{m: other}}); got != message.PreviousFormat {
		t.Errorf("an ordinary entry has format %d, want %d", got, message.PreviousFormat)
	}
	if got := r.entryFormat([]request{{m: other}, {m: raise}}); got != message.LatestFormat {
		t.Errorf("the entry of the raise has format %d, want %d", got, message.LatestFormat)
	}
}
