package message

import (
	"reflect"
	"testing"
)

func FuzzFeedValue(f *testing.F) {
	f.Add(AppendFeedValue(nil, &FeedValue{Kind: 1, Deadline: LastDeadline, Size: 2, Data: []byte("ab")}))
	f.Add(AppendFeedValue(nil, &FeedValue{Kind: 2, Size: MaxValue}))
	f.Add([]byte{1, 0, 5, 'a'})
	f.Fuzz(func(t *testing.T, b []byte) {
		v, ok := ParseFeedValue(b)
		if !ok {
			return
		}
		if again, ok := ParseFeedValue(AppendFeedValue(nil, &v)); !ok || !reflect.DeepEqual(again, v) || len(v.Data) > 0 && !v.Complete() {
			t.Errorf("%x is %+v, which encodes as %+v", b, v, again)
		}
	})
}
