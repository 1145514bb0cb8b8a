package lessor

import (
	"testing"
	"time"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// fakeHost is node 0. Any other method of service.Host panics.
type fakeHost struct{ service.Host }

func (fakeHost) ID() message.NodeID { return 0 }

// LENDER1, LENDER2.
func TestMemberRenewalAndExpiry(t *testing.T) {
	who, began := message.Mapper{Node: 1, Session: 7}, time.Unix(1000, 0)
	m, _ := coherence.Step(coherence.Open(message.HeapBase, 4096, 9, 1), message.MapJoin, 0, message.MapStep{Member: who})
	l := &companyMappings{term: 3}
	l.sync([]*message.Mapping{m}, began)
	renew := func(after time.Duration, term, token uint64, who message.Mapper, want message.Code) {
		t.Helper()
		q := message.New(message.RENEW)
		q.Address, q.Token = m.Address, token
		if a := l.renewResponse(&longPoll{request: q, renewal: message.Renewal{Member: who}, term: term}, true, began.Add(after)); a.Status != want {
			t.Errorf("after %v: %s, want %s", after, a.Status, want)
		}
	}
	expires := func(after time.Duration) bool {
		var todo deferred
		(&mappingManager{host: fakeHost{}}).expireMembers(&owner.Replica{}, l, began.Add(after), &todo)
		return len(todo) > 0
	}
	if expires(3 * time.Second) {
		t.Error("a new leader has not waited for a whole lease")
	}
	renew(3*time.Second, 3, 9, who, message.Done)
	renew(4*time.Second, 4, 9, who, message.NotLeader) // the log knows a later leader
	renew(4*time.Second, 3, 8, who, message.Missing)
	renew(4*time.Second, 3, 9, message.Mapper{Node: 1, Session: 8}, message.Fenced)
	if expires(6*time.Second) || !expires(6100*time.Millisecond) {
		t.Error("the lease does not count from the last renewal")
	}
	renew(6100*time.Millisecond, 3, 9, who, message.Fenced)
}

// A FREE is not refused because of a program that exited before the request arrived.
func TestFreeIgnoresStaleProgramList(t *testing.T) {
	m, _ := coherence.Step(coherence.Open(message.HeapBase, 4096, 9, 1), message.MapJoin, 0, message.MapStep{Member: message.Mapper{Node: 1}})
	closing, member := message.Recall{Close: true}, &memberState{version: 5, programs: []string{"a.out (7)"}}
	l := &mappingState{Mapping: m, version: 5, recalls: []message.Recall{closing}, members: map[message.NodeID]*memberState{1: member}}
	s, w := &mappingManager{lastVersion: 5}, &recallWaiter{}
	if err := s.permanentError(w, l, closing, time.Time{}); err != nil {
		t.Fatal(err)
	}
	member.version = l.version
	if err := s.permanentError(w, l, closing, time.Time{}); err == nil || err.Code != message.InUse {
		t.Fatal(err)
	}
}
