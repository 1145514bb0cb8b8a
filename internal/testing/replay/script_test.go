package replay

import (
	"encoding/binary"
	"testing"

	"dmalloc/message"
)

// script writes one log. It plays the clients and the leader, and a released state machine computes every result.
//
// A script expects nothing, and runs in every release. A request that the release's nodes would refuse does not reach the log.
type script struct {
	t          *testing.T
	recorderOf func(release int) *recorder
	log        log

	release int // the newest format of the release that runs now
	format  int // the cluster's format, as far as the leader knows

	index   uint64 // of the last entry
	seq     uint64 // of the last request of the default client
	now     uint64 // the leader's wall clock, in Unix milliseconds
	elapsed uint64 // milliseconds since the last entry

	// hasOldText says that the company may have stored a refusal in a wording that later releases have changed.
	hasOldText bool

	term         uint64
	weight       int    // Batch.Weight
	versionFloor uint64 // Directory.VersionFloor, as far as the leader knows
}

const (
	// theCompany is the company of every log that is not the directory's.
	theCompany message.CompanyID = 1
	// otherCompany takes part in its transactions.
	otherCompany message.CompanyID = 2

	clusterID = "0123456789abcdef"
	startTime = 1_800_000_000_000

	// expiryMinutes is the time after which no reply is stored any longer.
	expiryMinutes = 16
)

func (s *script) call(q request) response {
	a, err := s.recorderOf(s.release).call(q)
	if err != nil {
		s.t.Fatalf("%s, in the release of format %d: %v", s.log.Name, s.release, err)
	}
	return a
}

func (s *script) add(x step) {
	x.Release = s.release
	s.log.Steps = append(s.log.Steps, x)
}

func (s *script) begin(from start) {
	s.log.Start = from
	s.now = startTime
	s.term = 1
	s.call(request{Start: &startFrom{start: from}})
	s.checksum()
}

// beginCompany starts the log with an empty company.
func (s *script) beginCompany(capacity uint64) {
	s.begin(start{Company: &companyConfig{ID: theCompany, Capacity: capacity, Cluster: clusterID}})
}

// packedSince is the first format in which a cluster can be created with Settings.Packed.
const packedSince = 7

// beginDirectory starts the log with the first directory of a cluster that is created in the script's format.
func (s *script) beginDirectory(settings message.Settings, hosts ...string) {
	settings.Cluster = clusterID
	settings.Version = s.format
	settings.Packed = settings.Packed && s.format >= packedSince
	s.begin(start{Settings: message.JSON(settings), Hosts: hosts})
}

func (s *script) isCompany() bool { return s.log.Start.Company != nil }

// finish ends the log with everything that describes the final state.
func (s *script) finish() {
	if s.isCompany() {
		s.capture()
	}
	s.checksum()
}

// inspect returns the checksum and the Raft snapshot of the state. It first lets the refusals in an old wording expire, because
// their texts are part of the checksum, and no later release can produce them.
func (s *script) inspect() response {
	if s.hasOldText {
		s.idle(expiryMinutes)
		s.hasOldText = false
	}
	return s.call(request{Inspect: true})
}

// checksum records the checksum of the state.
func (s *script) checksum() {
	a := s.inspect()
	s.add(step{State: &state{Checksum: a.Checksum}})
}

// snapshot records the checksum and the Raft snapshot, and returns the latter.
func (s *script) snapshot() []byte {
	a := s.inspect()
	s.add(step{State: &state{Checksum: a.Checksum, Snapshot: a.Snapshot}})
	return a.Snapshot
}

// capture has the company capture its part of a heap snapshot.
func (s *script) capture() {
	for _, step := range []uint64{message.SnapHold, message.SnapCapture, message.SnapRelease} {
		s.send(message.Message{Op: message.SNAP, Value: step, Token: 7, Length: 1000})
	}
}

// install stops the present release, and starts a later one from its Raft snapshot. The format stays.
func (s *script) install(release int) {
	snapshot := s.snapshot()
	s.release = release
	s.call(request{Start: &startFrom{s.log.Start, snapshot}})
}

// upgrade raises the format to the newest one of the present release.
func (s *script) upgrade() {
	if !s.isCompany() {
		s.send(message.Message{Op: message.UPGRADE, Value: uint64(s.release)})
	}
	s.format = s.release
}

// recover starts the company's next generation, as `recover` does in the releases that have that command.
func (s *script) recover() {
	const recoverSince = 4
	if s.release < recoverSince {
		return
	}

	s.index = (message.GenerationOf(s.index) + 1) << message.IndexBits
	s.call(request{Recover: s.index})
	s.add(step{Recover: s.index})
}

// wait lets time pass before the next entry.
func (s *script) wait(milliseconds uint64) {
	s.elapsed += milliseconds
	s.now += milliseconds
}

// idle logs entries that only advance the replicated clock, which one entry can do by a minute at most.
func (s *script) idle(minutes int) {
	for range minutes {
		s.wait(60_000)
		s.entry(message.Message{Op: message.TERM, Term: s.term})
	}
}

func clientID(n int) (id message.ClientID) {
	binary.BigEndian.PutUint64(id[8:], uint64(n)+1)
	return id
}

// txnID returns the ID of the nth transaction.
func txnID(n int) message.Txn { return message.Txn{Client: clientID(0), Seq: uint64(n)} }

// send logs one request of the default client, and returns the reply.
func (s *script) send(m message.Message) *message.Message { return s.sendAll(m)[0] }

// sendAll logs requests of the default client in one entry. They acknowledge all earlier replies.
func (s *script) sendAll(requests ...message.Message) []*message.Message {
	low := s.seq + 1
	for i := range requests {
		s.seq++
		requests[i].Client = clientID(0)
		requests[i].Seq = s.seq
		requests[i].Low = low
	}
	return s.entry(requests...)
}

// keyed returns m as the only request of client n, which never acknowledges the reply. That is how clients send a request that has
// an idempotency key.
func keyed(n int, m message.Message) message.Message {
	m.Client = clientID(n)
	m.Seq = 1
	m.Low = 1
	return m
}

// entry logs the requests that the release admits, and returns a reply to each request. The others get Unsupported.
func (s *script) entry(requests ...message.Message) []*message.Message {
	p := &proposal{Index: s.index + 1, Format: s.format, Header: s.header()}
	for _, m := range requests {
		encoded, err := s.asLogged(m).Append(nil)
		if err != nil {
			s.t.Fatalf("%s: encode %s: %v", s.log.Name, &m, err)
		}
		p.Messages = append(p.Messages, encoded)
	}
	a := s.call(request{Propose: p})

	e := &entry{Index: p.Index, Bytes: a.Entry, Roots: a.Roots}
	var replies []*message.Message
	for _, admitted := range a.Admitted {
		if !admitted {
			replies = append(replies, &message.Message{Status: message.Unsupported})
			continue
		}
		next := len(e.Replies)
		reply, err := message.Decode(a.Replies[next])
		if err != nil {
			s.t.Fatalf("%s: decode a reply of entry %d: %v", s.log.Name, e.Index, err)
		}
		replies = append(replies, reply)
		if reply.Status != message.Done && s.isCompany() && s.release < textsFixedSince {
			s.hasOldText = true
		}
		e.Replies = append(e.Replies, replyOf(reply, a.Texts[next], e.Index))
	}

	if len(e.Replies) > 0 {
		s.index = e.Index
		s.elapsed = 0
		s.add(step{Entry: e})
	}
	return replies
}

// header returns the header of the next entry. The release's encoder omits what the format does not record.
func (s *script) header() message.Batch {
	b := message.Batch{Origin: 1, Number: 1, Term: s.term, Elapsed: s.elapsed, Format: s.format, Weight: s.weight}
	if s.isCompany() {
		b.Now = s.now
	}
	return b
}

// asLogged changes a request as a leader does when it encodes an entry.
func (s *script) asLogged(m message.Message) *message.Message {
	const (
		floorInLogSince  = 8 // a release
		callerInLogSince = 9 // a format
	)

	m.Source = message.NoNode
	m.Target = message.NoNode
	if s.isCompany() {
		m.Company = theCompany
	}
	if s.format < callerInLogSince {
		m.Caller = message.AnyCaller
	}

	switch m.Op {
	case message.LEASE:
		m.Term = s.term
	case message.CHANGE, message.PREPARE, message.BATCH, message.PAGEOUT:
		if s.release >= floorInLogSince {
			m.Epoch = s.versionFloor
		}
	}
	return &m
}
