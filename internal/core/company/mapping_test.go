package company

import (
	"bytes"
	"testing"

	"dmalloc/message"
)

// mappingTest is a company with one mapping of four pages, whose only member is node 1.
type mappingTest struct {
	*driver
	t  *testing.T
	at message.Addr
}

var borrower = message.MapStep{Member: message.Mapper{Node: 1, Session: 7, Joined: 1}}

func newMappingTest(t *testing.T) mappingTest {
	l := mappingTest{driver: &driver{Company: newTest(1)}, t: t}
	l.at = l.do(malloc(4 * message.PageSize)).Address
	l.want(l.step(message.MapJoin, borrower), message.Done)
	return l
}

func (l mappingTest) step(step uint64, s message.MapStep) *message.Message {
	return msg(message.MAP, func(m *message.Message) {
		m.Address, m.Value, m.Data = l.at, step, message.JSON(s)
		if x := l.Mapping(l.at); x != nil {
			m.Token, m.Length = x.Token, x.Epoch
		}
	})
}

func (l mappingTest) loan(step uint64, page int, loan message.Loan) *message.Message {
	return l.step(step, message.MapStep{First: page, End: page + 1, Unit: message.Unit{Loan: loan}})
}

func (l mappingTest) saving(text string) *message.Message {
	m := l.step(message.MapSave, message.MapStep{})
	m.Data = []byte(text)
	return m
}

// want applies a request, checks its code, and continues with a company loaded from a snapshot.
func (l mappingTest) want(m *message.Message, code message.Code) {
	l.t.Helper()
	if !m.Op.Logged() {
		if a := l.Read(m); a.Status != code {
			l.t.Fatalf("%s: %v, want %s", m.Op, a.Err(), code)
		}
	} else if r := l.do(m); r.Code != code {
		l.t.Fatalf("%s: %s %s, want %s", m.Op, r.Code, r.Text, code)
	}
	again, err := Load(bytes.NewReader(save(l.t, l.Company)), l.cfg)
	if err != nil || again.Verify() != nil || again.String() != l.String() {
		l.t.Fatalf("the snapshot differs: %v\n%s", err, l)
	}
	l.driver.Company = again
}

// MAP1.
func TestLentUnitsAreFenced(t *testing.T) {
	l := newMappingTest(t)
	l.want(l.saving("early"), message.Fenced)
	l.want(l.loan(message.MapLend, 0, message.LentToWrite), message.Done)
	l.want(l.loan(message.MapLend, 1, message.LentToRead), message.Done)
	l.want(l.loan(message.MapLend, 4, message.LentToRead), message.InvalidArgument)
	l.want(read(l.at+4095, 2), message.Leased)
	l.want(read(l.at+4096, 2), message.Done)
	l.want(write(l.at+8191, []byte("ab")), message.Leased)
	l.want(write(l.at+8192, []byte("ab")), message.Done)
	late := l.saving("older")
	l.want(l.step(message.MapJoin, borrower), message.Done)
	l.want(l.saving("newer"), message.Done)
	l.want(late, message.Fenced)
	l.want(l.loan(message.MapReturn, 0, message.LentToRead), message.Done)
	if got := l.Read(read(l.at, 5)).Data; string(got) != "newer" {
		t.Errorf("read %q", got)
	}
}

// MAP2.
func TestLoansConflictWithLeases(t *testing.T) {
	l := newMappingTest(t)
	l.want(l.loan(message.MapLend, 0, message.LentToRead), message.Done)
	l.want(leaseOf(2, l.at, message.Exclusive), message.Leased)
	l.want(leaseOf(2, l.at, 0), message.Done)
	l.want(l.loan(message.MapLend, 1, message.LentToRead), message.Done)
	l.want(l.loan(message.MapLend, 1, message.LentToWrite), message.Leased)
}

// MAP3.
func TestMappedAllocationIsNotFreed(t *testing.T) {
	l := newMappingTest(t)
	l.want(free(l.at), message.Leased)
	l.want(l.step(message.MapUnlink, message.MapStep{By: "a program"}), message.Done)
	l.want(read(l.at, 1), message.Done)
	again := l.step(message.MapJoin, borrower)
	l.want(l.step(message.MapLeave, borrower), message.Done)
	l.want(read(l.at, 1), message.NotAllocated)
	l.want(malloc(4*message.PageSize), message.Done)
	l.want(again, message.Missing)
	l.at = l.do(malloc(100)).Address
	l.want(l.step(message.MapOpen, borrower), message.InvalidArgument)
}

// A company that has lost the end of its log cannot know which units were lent.
func TestRecoveryLosesMappedPages(t *testing.T) {
	l := newMappingTest(t)
	old := l.step(message.MapJoin, borrower)
	l.Renew(1 << 40)
	l.want(old, message.Missing)
	l.want(read(l.at+8192, 1), message.Leased)
	l.want(l.step(message.MapClose, borrower), message.Leased)
	l.want(l.step(message.MapAccept, borrower), message.Done)
	l.want(read(l.at+8192, 1), message.Done)
	l.want(free(l.at), message.Done)
}
