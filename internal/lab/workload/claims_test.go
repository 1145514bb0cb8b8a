package workload

import (
	"errors"
	"strings"
	"testing"

	"dmalloc/client/batches"
	"dmalloc/internal/lab/history"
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

// A call that has failed may take effect at any later time, so an old one explains a violation as well as the real cause does.
func TestFalseClaimNamesEverySuspect(t *testing.T) {
	ops := []history.Op{
		{Do: history.Write, Arg: 1, Call: 20, Return: 21},
		{Do: history.Read, Got: 1, Call: 30, Return: 31},
		{Do: history.Read, Got: 0, Call: 50, Return: 51},
	}
	denied := []history.Op{
		optional(history.Op{Do: history.Write, Call: 10, Return: history.Forever, Via: "old removal"}),
		optional(history.Op{Do: history.Write, Call: 40, Return: history.Forever, Via: "recent removal"}),
		optional(history.Op{Do: history.Write, Call: 60, Return: history.Forever, Via: "later removal"}),
	}

	f := checkCell("file", ops, denied)
	if f == nil || f.Check != history.FalseClaim {
		t.Fatalf("checkCell = %v, want a false claim", f)
	}
	for call, want := range map[string]bool{"old removal": true, "recent removal": true, "later removal": false} {
		if got := strings.Contains(f.Text, call); got != want {
			t.Errorf("the finding names the %s: %t, want %t:\n%s", call, got, want, f.Text)
		}
	}
}
