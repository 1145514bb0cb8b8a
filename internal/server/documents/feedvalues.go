package documents

import (
	"cmp"
	"maps"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A plain change feed tells a watcher only which keys have changed. A poll of the kind KeyFeed also gets the new values if they
// are small, which saves its watcher a read for each change. A feed records values only for the tables that such a poll has
// recently named.

const (
	maxFeedValue   = 16 << 10              // a larger value is omitted, and watchers read it instead
	maxValueTables = 2 * message.MaxTables // more than can exist, because a dropped table stays for feedIdleTimeout
)

// wantValues makes the feed record the values of tables, until nobody has asked for them for feedIdleTimeout.
func (f *feed) wantValues(tables []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.valuesWanted == nil {
		f.valuesWanted = map[string]time.Time{}
	}
	for _, id := range tables {
		if _, ok := f.valuesWanted[id]; ok || len(f.valuesWanted) < maxValueTables {
			f.valuesWanted[id] = f.lastPolled // the present: the poll has just set it, in subscribe
		}
	}
}

// forgetIdleTables undoes wantValues. The caller holds f.mu.
func (f *feed) forgetIdleTables() {
	maps.DeleteFunc(f.valuesWanted, func(_ string, asked time.Time) bool { return time.Since(asked) > feedIdleTimeout })
}

// rowWithValue encodes a change for a KeyFeed. It returns nil if the plain row will do. The caller holds f.mu.
func (f *feed) rowWithValue(r message.FeedRow, k *company.KeyChange) []byte {
	table := k.Key[:min(len(k.Key), message.TableID)]
	_, wanted := f.valuesWanted[table]
	storesValue := k.Version != 0 && k.Cause == message.CauseRequest && k.Edit == nil // a request has set the whole value
	if !wanted || !storesValue {
		return nil
	}

	v := message.FeedValue{Kind: k.Kind, Deadline: k.Deadline, Size: uint64(len(k.Value))}
	if len(k.Value) <= cmp.Or(f.limits.valueBytes, maxFeedValue) {
		v.Data = k.Value
	}
	r.Edit = message.AppendFeedValue(nil, &v) // in a KeyFeed, this field carries the value
	return message.AppendFeedRow(nil, &r)
}
