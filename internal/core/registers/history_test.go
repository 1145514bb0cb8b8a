package registers

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// event is one operation in a history. A write whose outcome is unknown never returns: it may take effect at any time after its
// call, or never.
type event struct {
	client    string
	register  message.RegisterID
	write     bool
	value     uint64 // unique to each write; 0 is the initial value
	call, ret int64  // ret 0: never returned
}

func (e event) String() string {
	verb, until := "reads", fmt.Sprint(e.ret)
	if e.write {
		verb = "writes"
	}
	if e.ret == 0 {
		until = "…"
	}
	return fmt.Sprintf("%5d-%-5s %s %s %d (%s)", e.call, until, e.client, verb, e.value, e.register)
}

// linearizable checks a history. A search that times out counts as a failure.
func linearizable(events []event) error {
	byRegister := map[message.RegisterID][]history.Op{}
	for _, e := range events {
		o := history.Op{Do: history.Read, Got: e.value, Call: e.call, Return: cmp.Or(e.ret, history.Forever), Unknown: e.ret == 0}
		if e.write {
			o.Do, o.Arg, o.Got = history.Write, e.value, 0
		}
		byRegister[e.register] = append(byRegister[e.register], o)
	}
	for _, ops := range byRegister {
		if got := history.CheckCell(ops, 20*time.Second); got != history.Legal {
			return fmt.Errorf("the history is not linearizable: %s\n%s", got, formatHistory(events))
		}
	}
	return nil
}

func formatHistory(events []event) string {
	var b strings.Builder
	for _, e := range events {
		fmt.Fprintln(&b, e)
	}
	return b.String()
}

// encodeValue encodes n in 8 bytes, followed by padding to make a large value.
func encodeValue(n uint64, padding int) []byte {
	return append(binary.LittleEndian.AppendUint64(nil, n), make([]byte, padding)...)
}

func decodeValue(b []byte) uint64 {
	if len(b) < 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

// groupsOf returns the placement that the tests use: every member stores every register.
func groupsOf(c message.Registers) Groups {
	if c.Next == nil {
		return Groups{c.Members}
	}
	return Groups{c.Members, c.Next}
}

// The checker accepts legal histories and rejects illegal ones, including those with unknown outcomes.
func TestLinearizabilityChecker(t *testing.T) {
	w := func(v uint64, call, ret int64) event {
		return event{client: "w", write: true, value: v, call: call, ret: ret}
	}
	r := func(v uint64, call, ret int64) event { return event{client: "r", value: v, call: call, ret: ret} }
	for _, c := range []struct {
		name string
		h    []event
		ok   bool
	}{
		{"reads what was written", []event{w(1, 1, 2), r(1, 3, 4)}, true},
		{"reads the past", []event{w(1, 1, 2), r(0, 3, 4)}, false},
		{"new then old", []event{w(1, 1, 9), r(1, 2, 3), r(0, 4, 5)}, false},
		{"old then new", []event{w(1, 1, 9), r(0, 2, 3), r(1, 4, 5)}, true},
		{"unknown takes effect late", []event{w(1, 1, 0), w(2, 2, 3), r(2, 4, 5), r(1, 6, 7)}, true},
		{"unknown takes effect once", []event{w(1, 1, 0), r(1, 2, 3), w(2, 4, 5), r(1, 6, 7)}, false},
		{"unknown never", []event{w(1, 1, 0), r(0, 4, 5)}, true},
	} {
		if err := linearizable(c.h); (err == nil) != c.ok {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}
