package registers

import (
	"slices"
	"testing"

	"dmalloc/message"
)

// A tag from a node that is not a replica of the register is ignored.
func TestTagOfNonMemberIsIgnored(t *testing.T) {
	o := NewWrite(wcall, clientID(7), 5, nil)
	get := o.Start()
	alien := replyTo(get[0], 50, "")
	alien.From = membersOf("Z")[0]
	for _, r := range []Reply{alien, replyTo(get[0], 1, ""), replyTo(get[1], 1, "")} {
		o.Step(r)
	}
	if got := o.Result().Tag.TS; got != 2 {
		t.Errorf("the write's timestamp is %d; want 2", got)
	}
}

// A reply with a tag but without the required value is ignored: it neither completes the read nor starts another phase.
func TestReplyWithoutRequestedValueIsIgnored(t *testing.T) {
	c := wcall
	c.Values = []message.Member{}
	o := NewRead(c)
	get := o.Start()
	o.Step(replyTo(get[0], 4, "x"))
	get = o.Step(replyTo(get[1], 4, "x"))
	expectRequests(t, get, Get, "ABC")
	r := replyTo(get[0], 4, "x")
	r.HasValue, r.Value = false, nil
	if out := o.Step(r); len(out) != 0 || len(o.Waiting()) != 3 {
		t.Errorf("an answer without a value counts: %v", out)
	}
	o.Step(replyTo(get[1], 4, "x"))
	o.Step(replyTo(get[2], 4, "x"))
	if r := o.Result(); !o.Done() || string(r.Value) != "x" || r.Rounds != 2 {
		t.Errorf("read %+v", r)
	}
}

// A read uses the value from whichever replica sent it.
func TestValueFromAnyReplica(t *testing.T) {
	c := wcall
	c.Values = abc[1:2]
	o := NewRead(c)
	get := o.Start()
	o.Step(replyTo(get[0], 4, "x"))
	o.Step(replyTo(get[1], 4, "x"))
	if r := o.Result(); !o.Done() || string(r.Value) != "x" {
		t.Errorf("done %v, read %+v; want the value that the second replica sent", o.Done(), r)
	}
}

// With WriteAll, a write chooses its tag from a quorum, and completes when all replicas have stored it.
func TestWriteAll(t *testing.T) {
	c := wcall
	c.WriteAll = true
	o := NewWrite(c, clientID(7), 5, []byte("v"))
	get := o.Start()
	o.Step(replyTo(get[0], 1, ""))
	put := o.Step(replyTo(get[1], 1, ""))
	expectRequests(t, put, Put, "ABC")
	for i, q := range put {
		if o.Done() {
			t.Errorf("done after %d of 3", i)
		}
		o.Step(replyTo(q, 1, ""))
	}
	if !o.Done() {
		t.Error("not done when all have it")
	}
}

// A member that is listed twice is one replica, and the deduplicated groups and adopted configurations are copies.
func TestDuplicateMembersAndAliasing(t *testing.T) {
	groups := Groups{membersOf("AAAB")}
	begin := func() *Operation { return NewRead(Call{ID: wcall.ID, Epoch: 1, Groups: groups}) }
	again := func() *Operation {
		o := NewRead(Call{ID: wcall.ID, Groups: Groups{membersOf("C")}})
		o.Restart(1, groups)
		return o
	}
	for name, make := range map[string]func() *Operation{"start": begin, "restart": again} {
		groups = Groups{membersOf("AAAB")}
		o := make()
		groups[0][0] = membersOf("Z")[0]
		get := o.Start()
		expectRequests(t, get, Get, "AB")
		for _, q := range get {
			o.Step(replyTo(q, 1, "x"))
		}
		if !o.Done() {
			t.Errorf("%s: both replicas do not form a quorum", name)
		}
	}
	r := &Replica{Self: abc[0]}
	c := message.Registers{Epoch: 1, Members: membersOf("AB")}
	r.Adopt(c)
	c.Members[0] = membersOf("Z")[0]
	if r.Decide(Request{Kind: Get, To: abc[0], Epoch: 1}) != Show {
		t.Error("a replica's configuration changes with the caller's")
	}
}

// The String methods produce readable text.
func TestStrings(t *testing.T) {
	q := Request{Kind: Put, To: abc[1], Epoch: 3, ID: wcall.ID, Tag: message.Tag{TS: 4, Writer: clientID(1), Op: 2}}
	for _, c := range []struct{ got, want string }{
		{q.String(), "PUT of register 0 to 1 in epoch 3 under 4.00010000.2"},
		{Kind(9).String(), "kind 9"},
		{GetTag.String(), "GET TAG"},
		{q.ID.String(), "00070000/1.0"},
		{replyTo(q, 0, "").String(), "1 replies 0.00000000.0 in epoch 3"},
		{Reply{From: abc[2], Epoch: 4, Rejected: true}.String(), "2 rejects the request: it is in epoch 4"},
		{Store.String() + Show.String() + Refuse.String() + Verdict(200).String(), "storeshowrefuseverdict 200"},
	} {
		if c.got != c.want {
			t.Errorf("got %q; want %q", c.got, c.want)
		}
	}
}

// Members returns a member once, even if a group lists it twice.
func TestMembersAreDeduplicated(t *testing.T) {
	m := membersOf("AB")
	if got := (Groups{{m[0], m[0], m[1]}}).Members(); !slices.Equal(got, m) {
		t.Errorf("%v", got)
	}
}
