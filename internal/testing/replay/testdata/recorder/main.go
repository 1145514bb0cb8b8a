// The recorder runs the state machines of one release, and reports what they do. It is compiled inside the source tree of that
// release, so it may use only what all releases have. The files release*.go have the rest, and one of them is compiled with it.
//
// It reads requests from its standard input and writes a response to each, both as JSON. recorder_test.go in package replay is the
// other side. Messages travel in their wire encoding, whose meaning is the same in every release.
package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// request has exactly one of Start, Recover, Propose and Inspect. JSON ignores the fields that a release does not know.
type request struct {
	Start   *start
	Recover uint64
	Propose *proposal
	Inspect bool
}

type start struct {
	Company  *company.Config // nil for the directory
	Settings message.Settings
	Hosts    []string
	Snapshot []byte // the Raft snapshot to start from, if any
}

type proposal struct {
	Index    uint64
	Format   int // the cluster's format, which the batches of the first releases lack
	Header   message.Batch
	Messages [][]byte
}

type response struct {
	Admitted []bool // for each proposed message
	Entry    []byte
	Replies  [][]byte // for each admitted message, without the text
	Texts    []string
	Roots    []string
	Checksum string
	Snapshot []byte
}

// recorder has either a company or a directory.
type recorder struct {
	company   *company.Company
	directory *directory.State
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var r recorder
	for {
		var q request
		err := in.Decode(&q)
		if errors.Is(err, io.EOF) {
			return
		}
		check(err)

		var a response
		switch {
		case q.Start != nil:
			r = newRecorder(q.Start)
		case q.Recover != 0:
			recoverCompany(r.company, q.Recover)
		case q.Propose != nil:
			a = r.propose(q.Propose)
		case q.Inspect:
			a = r.inspect()
		}
		check(out.Encode(a))
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func newRecorder(s *start) (r recorder) {
	var err error
	switch {
	case s.Company != nil && s.Snapshot != nil:
		r.company, err = company.Load(bytes.NewReader(s.Snapshot), *s.Company)
	case s.Company != nil:
		r.company = company.New(*s.Company)
	case s.Snapshot != nil:
		r.directory, err = directory.Load(bytes.NewReader(s.Snapshot))
	default:
		r.directory = directory.New(ring.Plan(s.Settings, s.Hosts))
	}
	check(err)
	return r
}

// propose logs and applies the messages that a node of this release would admit. If there are none, there is no entry.
func (r recorder) propose(p *proposal) (a response) {
	batch := p.Header
	for _, encoded := range p.Messages {
		m, err := message.Decode(encoded) // fails for an operation or a field of a later release
		admitted := err == nil && admits(m, p.Format)
		if admitted {
			batch.Messages = append(batch.Messages, m)
		}
		a.Admitted = append(a.Admitted, admitted)
	}
	if len(batch.Messages) == 0 {
		return a
	}

	// An owner applies what it decodes from the log. The entry is cloned, because the decoded messages alias it.
	var err error
	a.Entry, err = batch.Append(nil)
	check(err)
	logged, err := message.DecodeBatch(bytes.Clone(a.Entry))
	check(err)

	var applied company.Applied
	if r.company != nil {
		applied = r.company.Apply(p.Index, logged)
	} else {
		applied = r.directory.Apply(p.Index, logged)
	}

	for i, result := range applied.Results {
		reply := result.Answer(logged.Messages[i])
		reply.Text = "" // it may be reworded for display
		encoded, err := reply.Append(nil)
		check(err)
		a.Replies = append(a.Replies, encoded)
		a.Texts = append(a.Texts, result.Text)
	}
	a.Roots = heapSnapshotRoots(&applied)
	return a
}

func (r recorder) inspect() response {
	var raft bytes.Buffer
	if r.company != nil {
		snapshot := r.company.Snapshot()
		_, err := snapshot.WriteTo(&raft)
		check(err)
		return response{Checksum: checksum(snapshot), Snapshot: raft.Bytes()}
	}

	_, err := r.directory.Snapshot().WriteTo(&raft)
	check(err)
	sum := sha256.Sum256(raft.Bytes())
	return response{Checksum: hex.EncodeToString(sum[:]), Snapshot: raft.Bytes()}
}
