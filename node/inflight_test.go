package node

import (
	"testing"

	"dmalloc/message"
)

func TestCopiesShareOneExecution(t *testing.T) {
	var r inflight
	var pending []func(*message.Message)
	slow := func(_ *message.Message, reply func(*message.Message)) { pending = append(pending, reply) }
	replies := map[string]int{}
	send := func(name string, seq uint64) {
		m := message.New(message.CHECK)
		m.Seq = seq
		r.handle(m, func(*message.Message) { replies[name]++ }, slow)
	}
	send("original", 7)
	send("older copy", 7)
	send("newest copy", 7)
	send("other request", 8)
	if len(pending) != 2 {
		t.Fatalf("two requests were executed %d times", len(pending))
	}
	pending[0](message.New(message.OK))
	if len(replies) != 2 || replies["original"] != 1 || replies["newest copy"] != 1 {
		t.Errorf("replies: %v", replies)
	}
	if send("copy after a lost reply", 7); len(pending) != 3 {
		t.Error("a copy that arrived after the reply was not executed")
	}
}
