package rpc

import (
	"testing"

	"dmalloc/message"
)

// A retry can overtake the first attempt at a transaction on the same node. Neither may be left waiting.
func TestTwoAttemptsConcludeOneTransaction(t *testing.T) {
	var u UnsentCommits
	txn := message.Txn{Seq: 1}
	first, second := u.Expect(txn, 2), u.Expect(txn, 2)
	for sent := range 5 {
		for i, c := range []<-chan struct{}{first, second} {
			released := true
			select {
			case <-c:
			default:
				released = false
			}
			if released != (sent == 4) {
				t.Errorf("attempt %d after %d of 4 messages: released is %t", i+1, sent, released)
			}
		}
		u.MarkSent(txn, 1)
	}
}
