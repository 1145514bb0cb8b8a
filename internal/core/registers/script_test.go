package registers

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// script runs a schedule step by step. It holds the replicas A, B, C and so on, and the test decides when each message is
// delivered.
type script struct {
	t        testing.TB
	planted  variants
	config   message.Registers
	replicas map[byte]*Memory
	autoSync bool // sync after every request; otherwise only the sync method does
	ops      []*scriptOp
	clock    int64
	seq      uint64
	log      []string
}

// scriptOp is an operation in a script.
type scriptOp struct {
	s       *script
	name    string
	o       *Operation
	event   event
	pending []Request // not delivered yet
}

func newScript(t testing.TB, planted variants, members string) *script {
	s := &script{t: t, planted: planted, autoSync: true, replicas: map[byte]*Memory{}}
	s.config = message.Registers{Epoch: 1, Members: membersOf(members)}
	for i := range len(members) {
		s.join(members[i])
	}
	return s
}

// membersOf returns the members named by letters.
func membersOf(letters string) []message.Member {
	var out []message.Member
	for i := range len(letters) {
		out = append(out, message.Member{Node: message.NodeID(letters[i] - 'A')})
	}
	return out
}

func letter(m message.Member) byte { return 'A' + byte(m.Node) }

func (s *script) join(c byte) {
	m := NewMemory(membersOf(string(c))[0], s.config)
	m.planted = s.planted
	s.replicas[c] = m
}

func (s *script) logf(format string, args ...any) {
	s.log = append(s.log, fmt.Sprintf(format, args...))
}

// clientID returns the ID of client n. IDs sort in the order of their numbers.
func clientID(n int) message.ClientID { return message.ClientID{byte(n >> 8), byte(n)} }

func (s *script) call(client int) Call {
	s.seq++
	return Call{ID: OpID{Client: clientID(client), Seq: s.seq}, Epoch: s.config.Epoch, Groups: groupsOf(s.config)}
}

func (s *script) start(name string, o *Operation, e event) *scriptOp {
	o.planted = s.planted
	s.clock++
	e.client, e.call = name, s.clock
	a := &scriptOp{s: s, name: name, o: o, event: e}
	s.ops = append(s.ops, a)
	a.pending = o.Start()
	s.logf("%s starts", a.name)
	return a
}

// write starts a write of value. The client's number breaks ties between tags.
func (s *script) write(client int, value uint64) *scriptOp {
	c := s.call(client)
	return s.start(fmt.Sprintf("client %d, writing %d", client, value), NewWrite(c, c.ID.Client, c.ID.Seq, encodeValue(value, 0)), event{write: true, value: value})
}

func (s *script) read(client int) *scriptOp {
	return s.start(fmt.Sprintf("client %d, reading", client), NewRead(s.call(client)), event{})
}

// request delivers the pending requests for the named replicas, and returns their replies without delivering them.
func (a *scriptOp) request(letters string) []Reply {
	var out []Reply
	for i := range len(letters) {
		c := letters[i]
		mine := func(q Request) bool { return letter(q.To) == c }
		for _, q := range a.pending {
			if mine(q) {
				a.s.logf("%s: %s", a.name, q)
				out = append(out, a.s.replicas[c].Step(q)...)
			}
		}
		a.pending = slices.DeleteFunc(a.pending, mine)
		if a.s.autoSync {
			out = append(out, a.s.replicas[c].Sync()...)
		}
	}
	return out
}

// deliver passes replies to the operation, as a driver does.
func (a *scriptOp) deliver(answers []Reply) {
	for _, r := range answers {
		a.s.logf("%s: %s", a.name, r)
		if r.Rejected && r.Config != nil {
			a.pending = append(a.pending, a.o.Restart(r.Config.Epoch, groupsOf(*r.Config))...)
		} else {
			a.pending = append(a.pending, a.o.Step(r)...)
		}
		a.end()
	}
}

// round performs one round trip with the named replicas, for the requests that are pending when it begins.
func (a *scriptOp) round(letters string) { a.deliver(a.request(letters)) }

// rounds performs enough round trips for the operation to finish, if it can with these replicas.
func (a *scriptOp) rounds(letters string) {
	for range 4 {
		a.round(letters)
	}
}

// resend simulates the driver's retry timer.
func (a *scriptOp) resend() {
	a.pending = a.o.Resend()
	a.s.logf("%s tries again", a.name)
	a.end()
}

func (a *scriptOp) end() {
	if !a.o.Done() || a.event.ret != 0 {
		return
	}
	a.s.clock++
	a.event.ret = a.s.clock
	if !a.event.write {
		a.event.value = decodeValue(a.o.Result().Value)
	}
	a.s.logf("%s ends with %d under %s", a.name, a.event.value, a.o.Result().Tag)
}

// sync syncs the disks of the named replicas, and delivers the acknowledgments to their operations.
func (s *script) sync(letters string) {
	for i := range len(letters) {
		for _, r := range s.replicas[letters[i]].Sync() {
			for _, a := range s.ops {
				if a.o.call.ID.Client == r.ID.Client && a.o.call.ID.Seq == r.ID.Seq {
					a.deliver([]Reply{r})
				}
			}
		}
	}
}

// lose destroys a replica's disk. With the variant recoverAndServe, the replica then copies everything from the others.
func (s *script) lose(c byte) {
	m := s.replicas[c]
	m.Lose()
	s.logf("%c loses its disk", c)
	if s.planted.has(recoverAndServe) {
		for other, from := range s.replicas {
			if rows, _ := from.List(message.RegisterID{}, 100); other != c {
				for _, row := range rows {
					m.keep(row.Register, from.Cell(row.Register))
				}
			}
		}
	}
}

// change starts a membership change, and tells all replicas. The caller completes it with finish, which copies register 0.
func (s *script) change(next string) {
	s.config.Epoch++
	s.config.Next = membersOf(next)
	for i := range len(next) {
		if s.replicas[next[i]] == nil {
			s.join(next[i])
		}
	}
	s.adopt()
	s.logf("members change to %s in epoch %d", next, s.config.Epoch)
}

func (s *script) finish(from, to string) {
	s.seq++
	a := &scriptOp{s: s, name: "the copy", o: NewCopy(s.call(99))}
	a.o.planted = s.planted
	a.pending = a.o.Start()
	a.round(from)
	a.round(to)
	if !a.o.Done() {
		s.t.Fatalf("the copy is not done\n%s", strings.Join(s.log, "\n"))
	}
	s.config = message.Registers{Epoch: s.config.Epoch + 1, Members: s.config.Next}
	s.adopt()
	s.logf("epoch %d has begun", s.config.Epoch)
}

func (s *script) adopt() {
	for _, m := range s.replicas {
		m.Adopt(s.config)
	}
}

// history returns the events of all operations except incomplete reads.
func (s *script) history() []event {
	var h []event
	for _, a := range s.ops {
		if a.event.write || a.event.ret != 0 {
			h = append(h, a.event)
		}
	}
	return h
}
