package workload

import (
	"errors"
	"testing"

	"dmalloc/client/batches"
	"dmalloc/message"
)

func TestDeniesEffect(t *testing.T) {
	unchanged := message.Errorf(message.Unavailable, "company 1 has no leader; nothing was changed")
	unknown := message.Errorf(message.Timeout, "timed out; the outcome is unknown")
	for _, test := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{unchanged, true},
		{unknown, false},
		{message.Errorf(message.Busy, "a queue is full"), true},
		{message.Errorf(message.Leased, "node 1 holds a lease"), true},
		{message.Errorf(message.OutOfMemory, "the heap is full"), true},
		{message.Errorf(message.PagerUnavailable, "no pager is running"), true},
		{message.Errorf(message.Canceled, "canceled"), true},
		{message.Errorf(message.Canceled, "canceled; the outcome is unknown"), false},
		{message.Errorf(message.Unavailable, "context canceled"), false},
		{message.Errorf(message.TooOld, "it was not applied again, but an earlier attempt may have succeeded"), false},
		{errors.New("a bug"), false},
		{ofLaterCall(unchanged), false},
		{&batches.Error{Errors: []error{unchanged, unchanged}}, true},
		{&batches.Error{Errors: []error{unchanged, nil}}, false},
	} {
		if got := DeniesEffect(test.err); got != test.want {
			t.Errorf("DeniesEffect(%v) = %t, want %t", test.err, got, test.want)
		}
	}
}
