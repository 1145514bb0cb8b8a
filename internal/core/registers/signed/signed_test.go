package signed

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// fixture is a register whose replicas use real Ed25519 signatures and the wire encoding. Package liars tests adversarial
// schedules.
type fixture struct {
	t        testing.TB
	trust    *Trust
	writer   PrivateKey
	replicas []Replica
	records  []Record
	promises []Promises
	nonces   byte
	sent     []*message.Message
	answers  [][]byte
}

var seven = message.RegisterID{Address: 7}

func keyOf(n byte) PrivateKey { return NewKey(bytes.Repeat([]byte{n}, 32)) }

func newFixture(t testing.TB, n int) *fixture {
	b := &fixture{t: t, writer: keyOf(100), records: make([]Record, n), promises: make([]Promises, n)}
	d := ring.Plan(message.Settings{Cluster: "00000000000000ab", Nodes: n, RegisterReplicas: n, Signed: true}, nil)
	d.Writers = []message.Writer{{Key: b.writer.Public()}}
	for i := range d.Signers {
		d.Signers[i].Key = keyOf(byte(i)).Public()
	}
	b.trust = NewTrust(d, Verify)
	for i, s := range d.Signers {
		b.replicas = append(b.replicas, Replica{b.trust, s.Member, keyOf(byte(i))})
	}
	return b
}

func (b *fixture) salt() Nonce {
	b.nonces++
	return Nonce{b.nonces}
}

// answer returns the reply of a correct replica.
func (b *fixture) answer(node message.NodeID, q *Request) (a Reply, err error) {
	r := b.replicas[node]
	if err := r.Validate(q); err != nil {
		return a, err
	}
	switch q.Op {
	case message.REGSHOW:
		return r.Shown(q, b.records[node]), nil
	case message.REGSTORE:
		if q.Record.Tag.Compare(b.records[node].Tag) > 0 {
			b.records[node] = q.Record
		}
		return r.Stored(q), nil
	}
	next, err := r.Promise(q, b.promises[node])
	if err == nil {
		b.promises[node], err = ParsePromises(next.Append(nil))
	}
	return r.Permitted(q), err
}

// run delivers replies in node order until the operation ends. lie may alter each reply.
func (b *fixture) run(o *Operation, lie func(node message.NodeID, q *Request, a *Reply)) Record {
	b.t.Helper()
	for !o.Done() {
		m, before := o.Request().Message(), o.Rounds()
		b.sent = append(b.sent, m)
		q, err := ParseRequest(m)
		if _, tooLong := m.Append(nil); err != nil || tooLong != nil {
			b.t.Fatal(err, tooLong)
		}
		waiting := o.Waiting()
		slices.SortFunc(waiting, func(x, y message.Member) int { return int(x.Node) - int(y.Node) })
		for _, to := range waiting {
			a, err := b.answer(to.Node, &q)
			if err != nil {
				b.t.Fatal(err)
			}
			if lie != nil {
				lie(to.Node, &q, &a)
			}
			data := a.Append(nil)
			if a, err = ParseReply(data); err != nil || len(data) > message.MaxData {
				b.t.Fatal(len(data), err)
			}
			if b.answers = append(b.answers, data); o.Step(a) {
				break
			}
		}
		if !o.Done() && o.Rounds() == before {
			b.t.Fatalf("%s has no quorum", q.Op)
		}
	}
	r, err := o.Result()
	if err != nil {
		b.t.Fatal(err)
	}
	return r
}

func (b *fixture) write(value []byte) Record {
	b.t.Helper()
	return b.run(NewWrite(b.trust, seven, b.salt(), b.writer, value), nil)
}

// SIGNED1, and the sizes that the wire relies on.
func TestQuorums(t *testing.T) {
	for n, want := range map[int][2]int{MinReplicas: {1, 3}, MaxReplicas: {2, maxPermits}} {
		f, q := MaxFaulty(n), Quorum(n)
		if f != want[0] || q != want[1] || 2*q-n < f+1 || q > n-f {
			t.Errorf("%d replicas tolerate %d faulty ones with quorums of %d", n, f, q)
		}
	}
}

func TestRounds(t *testing.T) {
	b := newFixture(t, 4)
	rounds := func(what string, o *Operation, want int, value string) {
		t.Helper()
		if r := b.run(o, nil); o.Rounds() != want || string(r.Value) != value {
			t.Errorf("%s: %q in %d rounds, want %q in %d", what, r.Value, o.Rounds(), value, want)
		}
	}
	large := strings.Repeat("x", maxInlineValue+1)
	rounds("a read of nothing", NewRead(b.trust, seven, b.salt()), 1, "")
	rounds("the first write", NewWrite(b.trust, seven, b.salt(), b.writer, []byte("a")), 3, "a")
	rounds("a read", NewRead(b.trust, seven, b.salt()), 1, "a")
	b.records[0] = Record{}
	rounds("a read that finds a replica behind", NewRead(b.trust, seven, b.salt()), 2, "a")
	b.records[0] = Record{}
	rounds("a write that does", NewWrite(b.trust, seven, b.salt(), b.writer, []byte(large)), 4, large)
	b.records[0] = Record{}
	rounds("the same behind a large value", NewWrite(b.trust, seven, b.salt(), b.writer, nil), 5, "")
}

func TestTheLargestValueFitsIntoAMessage(t *testing.T) {
	b := newFixture(t, MaxReplicas)
	value := bytes.Repeat([]byte{1}, message.MaxSigned)
	kept := b.write(value)
	if got := b.run(NewRead(b.trust, seven, b.salt()), nil); !bytes.Equal(got.Value, value) || len(kept.Append(nil)) != len(value)+Overhead(MaxReplicas) {
		t.Errorf("%d bytes are read, and %d are kept", len(got.Value), len(kept.Append(nil)))
	}
}

// SIGNED3: each bit of a record is covered.
func TestARecordCannotBeChanged(t *testing.T) {
	b := newFixture(t, 4)
	r := b.write([]byte("value"))
	if err := b.trust.Check(message.RegisterID{Address: 8}, &r); err == nil {
		t.Error("it passes for another register")
	}
	kept := r.Append(nil)
	for i := range kept {
		changed := slices.Clone(kept)
		changed[i] ^= 1 << (i % 8)
		if x, err := ParseRecord(changed); err == nil && b.trust.Check(seven, &x) == nil {
			t.Errorf("it passes with another byte %d", i)
		}
	}
}

// evidence returns evidence of each kind against node 0.
func (b *fixture) evidence() []Evidence {
	r := b.write([]byte("true"))
	audit := NewAudit(b.trust, seven, b.salt(), b.replicas[0].Self, r)
	b.run(audit, func(_ message.NodeID, q *Request, a *Reply) {
		if q.Op == message.REGSHOW {
			*a = b.replicas[0].Shown(q, Record{})
		}
	})
	read := NewRead(b.trust, seven, b.salt())
	got := b.run(read, func(node message.NodeID, q *Request, a *Reply) {
		if node == 0 && q.Op == message.REGSHOW {
			*a = b.replicas[0].ShownAsItIs(q, Record{r.Certificate, []byte("false")})
		}
	})
	if string(got.Value) != "true" {
		b.t.Errorf("%q is read", got.Value)
	}
	return append(audit.Evidence(), read.Evidence()...)
}

// SIGNED9: evidence describes the misbehavior, round-trips through its file, and is invalid after any byte changes.
func TestEvidence(t *testing.T) {
	b := newFixture(t, 4)
	all := b.evidence()
	for i, want := range []string{"and later returned no value", "the bytes differ from those"} {
		var e Evidence
		file := message.JSON(all[i])
		if err := json.Unmarshal(file, &e); err != nil || !reflect.DeepEqual(e, all[i]) || !IsEvidence(file) {
			t.Fatalf("%s: %v", file, err)
		}
		if what, err := b.trust.Convicts(&e); err != nil || !strings.Contains(what, want) {
			t.Errorf("%q, %v", what, err)
		}
		other := e
		other.Member.Node = 1
		if _, err := b.trust.Convicts(&other); err == nil {
			t.Error("it convicts another node")
		}
		other.Cluster = "00000000000000ac"
		if _, err := other.Proves(Verify); err == nil {
			t.Error("it holds in another cluster")
		}
		var j evidenceJSON
		if err := json.Unmarshal(file, &j); err != nil {
			t.Fatal(err)
		}
		for _, part := range [][]byte{j.Answer, j.Earlier, j.Record} {
			for at := range part {
				part[at] ^= 1
				if json.Unmarshal(message.JSON(j), &other) == nil {
					if what, err := other.Proves(Verify); err == nil {
						t.Errorf("with another byte %d of %d it still proves that %s", at, len(part), what)
					}
				}
				part[at] ^= 1
			}
		}
	}
}

// SIGNED6, with two writers.
func TestPromises(t *testing.T) {
	ann, bob := message.ClientID{1}, message.ClientID{2}
	r, had := Replica{Trust: &Trust{}}, Promises{}
	for i, x := range []struct {
		writer message.ClientID
		ts     uint64
		value  byte
		base   message.Tag
		want   message.Code
		open   int
	}{
		{bob, 1, 'a', message.Tag{}, message.Done, 1},
		{bob, 1, 'a', message.Tag{}, message.Done, 1},      // a duplicate
		{bob, 1, 'b', message.Tag{}, message.Forbidden, 1}, // another value
		{ann, 1, 'c', message.Tag{}, message.Done, 2},
		{bob, 2, 'd', message.Tag{TS: 1, Writer: ann}, message.Forbidden, 2},   // bob's first write could still appear
		{bob, 2, 'd', message.Tag{TS: 1, Writer: bob, Op: 1}, message.Done, 1}, // it has appeared, and ann's is older
		{bob, 1, 'b', message.Tag{}, message.Forbidden, 1},                     // that tag is being read
		{ann, 1, 'e', message.Tag{}, message.Done, 1},                          // this tag can never be read
		{ann, 3, 'f', message.Tag{TS: 2, Writer: bob}, message.Done, 2},
		{bob, 4, 'g', message.Tag{TS: 3, Writer: ann, Op: 9}, message.Done, 2},
		{message.ClientID{3}, 4, 'h', message.Tag{TS: 3, Writer: ann}, message.Done, 3},
	} {
		q := Request{Write: Statement{Tag: message.Tag{TS: x.ts, Writer: x.writer, Op: uint64(i)}, Seal: Digest{x.value}}, Base: []Statement{{Tag: x.base}}}
		var err error
		if had, err = r.Promise(&q, had); message.CodeOf(err) != x.want || len(had.Open) != x.open {
			t.Fatalf("step %d: %v, with %+v", i, err, had)
		}
	}
}

// Parsed input round-trips, and neither a replica nor an operation panics on it.
func FuzzWire(f *testing.F) {
	b := newFixture(f, 4)
	b.write([]byte("first"))
	b.evidence()
	for _, m := range b.sent {
		f.Add(uint8(m.Op-message.REGSHOW), m.Data)
	}
	for _, a := range b.answers {
		f.Add(uint8(0), a)
	}
	f.Add(uint8(0), b.promises[0].Append(nil))
	b.trust.Verify = func(_ message.PublicKey, _ Digest, s Signature) bool { return s[0]%8 != 0 } // accept most signatures, to reach the code after the check
	f.Fuzz(func(t *testing.T, op uint8, data []byte) {
		m := message.New(message.REGSHOW + message.Op(op%3))
		m.SetRegister(seven)
		m.Term, m.Data = 1, data
		if q, err := ParseRequest(m); err == nil {
			if !bytes.Equal(q.Message().Data, data) {
				t.Error("a request is written otherwise")
			}
			_ = b.replicas[0].Validate(&q)
		}
		if a, err := ParseReply(data); err == nil {
			if !bytes.Equal(a.Append(nil), data) {
				t.Error("an answer is written otherwise")
			}
			o := NewRead(b.trust, seven, Nonce{})
			a.Nonce = o.Request().Nonce
			o.Step(a)
		}
		if r, err := ParseRecord(data); err == nil && !bytes.Equal(r.Append(nil), data) {
			t.Error("a record is written otherwise")
		}
		if p, err := ParsePromises(data); err == nil && len(data) > 0 && !bytes.Equal(p.Append(nil), data) {
			t.Error("promises are written otherwise")
		}
	})
}

func FuzzEvidence(f *testing.F) {
	for _, e := range newFixture(f, 4).evidence() {
		f.Add(message.JSON(e))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		var e, again Evidence
		if e.UnmarshalJSON(file) != nil {
			return
		}
		anything := func(message.PublicKey, Digest, Signature) bool { return true }
		what, err := e.Proves(anything)
		if again.UnmarshalJSON(message.JSON(e)) != nil {
			t.Fatal("it cannot be read again")
		}
		if same, _ := again.Proves(anything); err == nil && same != what {
			t.Errorf("it proves %q, and then %q", what, same)
		}
	})
}
