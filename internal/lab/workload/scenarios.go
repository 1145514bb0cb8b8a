package workload

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has the scenarios (see scenario.go) for tables, locks, documents and jobs. s.step sends a request, and checks that it
// succeeds or has one of the listed codes. s.id is a name that only this scenario uses, s.linger sleeps for up to a second, and
// s.discard deletes an object, even if the scenario has ended early.

// longTTL outlasts every scenario, even under a wrong clock.
const longTTL = 24 * time.Hour

// conditions checks that a conditional change of the key or document at path succeeds if and only if its condition holds. body
// is a format string that takes one number.
func (s *scenario) conditions(path, body string) {
	put := func() httpRequest { return newHTTP("PUT %s", path).withBody(body, s.value()) }
	remove := newHTTP("DELETE %s", path)

	old := s.step(put().withHeader("If-None-Match", "*")).etag
	s.step(put().withHeader("If-None-Match", "*"), message.Conflict)
	s.linger()

	current := s.step(put().withHeader("If-Match", old)).etag
	s.step(put().withHeader("If-Match", old), message.Conflict)
	s.step(remove.withHeader("If-Match", old), message.Conflict)
	s.linger()

	s.step(remove.withHeader("If-Match", current))
	s.step(put().withHeader("If-Match", "*"), message.Conflict)
}

func keyConditions(s *scenario) { s.conditions(fmt.Sprintf("/v1/tables/%s/%s", s.object, s.id), "%d") }

// copying exports a table, drops and recreates it, and imports the file. Keys must keep their values and their deadlines.
func copying(s *scenario) {
	awkward := oneOf(s.rng, ``, ` a, b `, `\"a\"\nb`, `null`, `007`, `é\\n\t`) // values that are hard to quote, with JSON escapes
	table := "/v1/tables/" + s.id
	began := time.Now()
	create := newHTTP("PUT %s", table).withBody(`{"keys":"int","type":"text"}`)
	export := newHTTP("GET /v1/export/%s?format=%s", s.id, oneOf(s.rng, "csv", "jsonl"))
	defer s.discard("%s", table)

	const puts = `{"table":%q,"puts":[{"key":"-3","value":"%s"},{"key":"10","value":"2","ttl":"%s"},{"key":"9","value":"3"}]}`
	s.step(create)
	s.step(newHTTP("POST /v1/batch/put").withBody(puts, s.id, awkward, longTTL))
	s.linger()

	file := s.step(export).body
	s.step(newHTTP("DELETE %s", table))
	s.step(create)
	s.step(newHTTP("POST /v1/import/%s", s.id).withBody("%s", file))

	got := plainRows(s.step(newHTTP("GET %s?values=true", table)).Keys...)
	want := []row{{"-3", awkward}, {"9", "3"}, {"10", "2"}}
	s.expect(slices.Equal(got, want), "importing %q gave the rows %s", file, got)

	// The key 10 must have kept its deadline, unless the clocks have been wrong (skewed).
	expiring := s.expectBody(newHTTP("GET %s/10", table), `"2"`)
	left := time.Duration(expiring.number("Ms-Left")) * time.Millisecond
	slack := 2*s.cfg.Skew + 5*time.Millisecond
	plausible := s.skewed(s.since) || (longTTL-left).Abs() <= time.Since(began)+slack
	s.expect(plausible, "a key with a TTL of %v has %v left", longTTL, left)
}

// fencing lets a lock expire while another client waits for it. Nothing that the first holder sends afterwards may have an effect.
func fencing(s *scenario) {
	s.check = history.Locks // the kind of this scenario's findings
	lock := "/v1/locks/" + s.id
	key := fmt.Sprintf("/v1/tables/%s/%s", s.object, s.id)
	write := func(token number) httpRequest {
		const putIfHeld = `{"if":[{"lock":%q,"token":"%d"}],"do":[{"put":{"table":%q,"key":%[1]q,"value":%[2]d}}]}`
		return newHTTP("POST /v1/transactions").withBody(putIfHeld, s.id, token, s.object)
	}

	old := s.step(newHTTP("POST %s", lock).withBody(`{"ttl":"200ms"}`)).Token
	token := s.step(newHTTP("POST %s", lock).withBody(`{"ttl":"%s","wait":"500ms"}`, longTTL), message.Done, message.Taken).Token
	if token == 0 { // the first lock has not expired in time, for example because a new leader has started its TTL again
		return
	}
	defer s.discard("%s?token=%d", lock, token)
	defer s.discard("%s", key)
	s.expect(token > old, "token %d followed token %d", token, old)

	s.step(newHTTP("DELETE %s?token=%d", lock, old), message.Fenced)

	// A client that gives up must not affect the holder.
	brief, cancel := context.WithTimeout(s.serving, rand.N(longestPause/2))
	defer cancel()
	_, _ = s.slow.AcquireLock(brief, s.id, client.LockOptions{TTL: lockTTL, Wait: client.NoWait})
	s.linger()
	s.expectListed("/v1/locks?limit=1&from="+s.id, 1)

	s.step(write(token))
	s.step(write(old), message.Conflict)
	s.expectBody(newHTTP("GET %s", key), fmt.Sprint(token))
	if s.running() {
		s.tally("write under a lock", 1)
		s.tally("frozen", 1) // drills report this as the lock holders that waited until their lock had expired
	}
}

// renewing holds a lock for longer than its TTL. As long as the lock's context has not ended, the cluster must agree that the
// client holds it.
func renewing(s *scenario) {
	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()
	l, err := oneOf(s.rng, s.producer, s.slow).Lock(ctx, s.id, client.LockOptions{TTL: lockTTL / 2})
	if err != nil {
		return // the workload "locks" judges errors
	}

	s.linger()
	get := newHTTP("GET /v1/locks/%s", s.id)
	until := time.Now().Add(l.Left())
	x := s.step(get, message.Done, message.Missing)
	expiresNoEarlier := time.Until(until).Milliseconds() <= x.LeftMS+2 // deadlines are whole milliseconds
	agrees := uint64(x.Token) == l.Token() && expiresNoEarlier
	if !agrees {
		knowsOfLoss := l.Context().Err() != nil
		mistimed := s.expiresByWallClock(lockCell) && (s.skewed(0) || s.cfg.Skew > 0)
		excused := knowsOfLoss || mistimed
		s.expect(excused, "the holder relies on token %d for %v, but the lock is %s", l.Token(), time.Until(until), x.body)
	}

	if l.Unlock(ctx) == nil {
		s.step(get, message.Missing)
	}
}

// expiring abandons a lock, which must expire under the first leader that lasts (WORKLOAD12). It counts answers instead of measuring
// time, because a leader that does not run cannot remove the lock.
func expiring(s *scenario) {
	const polls = int((lockTTL + 2*time.Second) / retryPause)
	if s.format < LeaderTimedFormat { // a restart may then add unknownTTL, without any sign that the scenario could see
		return
	}
	s.check = history.Locks
	lock := "/v1/locks/" + s.id
	heldAfter := func(pause time.Duration) bool {
		return wait.Sleep(s.serving, pause) && s.step(newHTTP("GET %s", lock), message.Done, message.Missing).Token != 0
	}

	s.step(newHTTP("POST %s", lock).withBody(`{"ttl":"%s"}`, lockTTL))
	for try := 0; try < 3 && heldAfter(lockTTL); try++ {
		since := s.clock.Stamp()
		term := s.lockTerm()
		for range polls {
			if !heldAfter(retryPause) {
				return
			}
		}
		disturbed := term == 0 || s.lockTerm() != term || s.announced(leaderLoss, since)
		s.expect(disturbed, "a lock with a TTL of %v was still held after %v in term %d", lockTTL, s.Now()-time.Duration(since), term)
	}
}

// lockTerm returns the term of the leader that stores the locks, or 0 if that is not known.
func (s *scenario) lockTerm() uint64 {
	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()
	all, err := s.heaps[0].Companies(ctx)
	if err != nil || all[LockCompany].Leader == nil {
		return 0
	}
	return all[LockCompany].Term
}

// inNamespace runs steps in a new namespace, which has the scenario's name. The directory remembers only a few dropped
// namespaces, and a retry of a drop needs that record. So that the workloads do not displace the records of other users, the
// scenario reuses the name of an earlier scenario, if there is one whose requests can have no more effects.
func inNamespace(steps func(*scenario)) func(*scenario) {
	return func(s *scenario) {
		select {
		case earlier := <-s.vacated: // the channel has the finished scenarios whose names are free
			if !s.rolledBack(earlier.since) {
				s.id = earlier.id
			}
		default:
		}

		s.step(newHTTP("PUT /v1/namespaces/%s", s.id).withBody("{}"))
		steps(s)
		s.discard("/v1/namespaces/%s", s.id)
		if !s.unsure { // none of its requests can still take effect
			s.vacated <- s
		}
	}
}

// documentConditions checks conditional changes of a document, and that afterwards only an unrelated document is left.
func documentConditions(s *scenario) {
	id := s.step(newHTTP("POST /v1/documents/%s", s.id).withBody(`{"entries":[{"n":1}]}`)).ID
	s.conditions("/v1/documents/"+s.id+"/d", `{"entries":[{"n":%d}]}`)
	listed := s.step(newHTTP("GET /v1/documents/%s", s.id)).Documents
	s.expect(len(listed) == 1 && listed[0].ID == id, "the namespace has the documents %v instead of %s", listed, id)
}

// editing makes every kind of change to a document, and then sends the first edit again under its ID, with another idempotency key.
// A watcher that resumes after each edit must be told of each.
func editing(s *scenario) {
	seen := client.Seen{Name: fmt.Sprint(s.id, "/", s.value())}
	edit := func(i int, changes string) {
		s.step(newHTTP("PATCH /v1/documents/%s", seen.Name).withBody(`{"changes_id":"edit%d","changes":[%s]}`, i, changes))
	}
	edits := []string{
		`["+",0,{"n":1}],["+",1,{"_id":"a","n":2}],["+",2,{"_id":"b","n":3}]`, // insert three entries
		`["M",{"_id":"b","n":4}],[">",0,"b"]`,                                 // modify one, and move it to the front
		`["-","a"]`,                                                           // remove another
	}
	for i, changes := range edits {
		edit(i, changes)
		s.awaitEdit(&seen, fmt.Sprint("edit", i))
	}

	s.linger()
	edit(0, edits[0])
	entries := s.step(newHTTP("GET /v1/documents/%s", seen.Name)).Entries
	s.expect(slices.Equal(entries, []entry{{4}, {1}}), "the edits %s gave the entries %v", strings.Join(edits, "; "), entries)
}

// awaitEdit watches a document from the version seen until an event names the edit id, and advances seen to that event.
func (s *scenario) awaitEdit(seen *client.Seen, id string) {
	for told := false; !told && s.running() && s.serving.Err() == nil; {
		ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
		h := s.heaps[s.rng.IntN(len(s.heaps))]
		err := h.WatchDocuments(ctx, []client.Seen{*seen}, func(e client.DocumentEvent) error {
			told = slices.Contains(e.Edits, id)
			if told {
				seen.Hash, seen.Rev = e.Hash, e.Rev
				return io.EOF // ends the watch
			}
			return nil
		})
		cancel()
		// Pause before the next try. The pause fails if the Set is closing, which means that the event never came.
		s.expect(told || wait.Sleep(s.serving, retryPause), "a watcher was never told of %s: %v", id, err)
	}
}

// busyDocument repeats an insert after more edits than the document itself remembers. The idempotency key must still prevent a
// second insert.
func busyDocument(s *scenario) {
	q := appendEntry(s.run, &cell{kind: documentCell, name: s.id}, nil)
	q.unrecorded = true // it is in no history
	q.step = true       // so it gets an idempotency key
	name := s.path(q.cells[0])
	by := s.newCaller(q, s.rng.IntN(2) == 0, s.rng)
	ctx, cancel := s.lifetime(q)
	defer cancel()
	defer s.discard("/v1/documents/%s", name)

	first, err := s.send(q, by, s.rng)
	if err != nil || !s.running() {
		return
	}
	if !s.editWatched(ctx, name) {
		return
	}

	s.repeat(q, by, s.since, first, s.rng)
	n := len(s.step(newHTTP("GET /v1/documents/%s", name)).Entries)
	// The document has the first insert, and the HistoryLen+1 of editWatched.
	s.expect(n == document.HistoryLen+2, "%d inserts gave %d entries", document.HistoryLen+2, n)
	s.tally("busy document", 1)
}

// editWatched makes more edits than a document remembers (document.HistoryLen), and reports whether all were acknowledged. A
// watcher that stays connected must be told of each edit, unless it falls so far behind that the document has forgotten some.
// The watcher ends with ctx at the latest.
func (s *scenario) editWatched(ctx context.Context, name string) bool {
	told := map[string]bool{}
	behind := false
	lastEdit := fmt.Sprint("edit", document.HistoryLen)
	ended := make(chan error, 1)
	s.servers.Go(func() {
		ended <- s.heaps[0].WatchDocuments(ctx, []client.Seen{{Name: name}}, func(e client.DocumentEvent) error {
			for _, id := range e.Edits {
				told[id] = true
			}
			if len(e.Edits) == document.HistoryLen { // the list is full, so older edits may be missing from it
				behind = true
			}
			if told[lastEdit] {
				return io.EOF
			}
			return nil
		})
	})

	limited, cancel := context.WithTimeout(ctx, s.cfg.Patience/3)
	defer cancel()
	added := client.DocumentEntry{Body: message.JSON(entry{})}
	insert := []client.DocumentChange{{Kind: client.DocumentInsert, Entry: added}}
	for i := range document.HistoryLen + 1 {
		edit := &client.DocumentEdit{ID: fmt.Sprint("edit", i), Changes: insert}
		if _, err := s.heaps[1].EditDocument(limited, name, edit, client.AnyVersion); err != nil {
			return false // the workload "documents" judges errors
		}
		wait.Sleep(s.loading, retryPause/2) // so that faults meet the watcher
	}

	err := <-ended
	for i := range document.HistoryLen + 1 {
		s.expect(behind || told[fmt.Sprint("edit", i)], "a watcher was never told of the acknowledged edit%d: %v", i, err)
	}
	return true
}

// emptyJob is the smallest WebAssembly module that can run as a job.
const emptyJob = "\x00asm\x01\x00\x00\x00" +
	"\x01\x04\x01\x60\x00\x00" + // types: () -> ()
	"\x03\x02\x01\x00" + // functions: one of that type
	"\x05\x03\x01\x00\x01" + // memories: one page
	"\x07\x10\x02\x03run\x00\x00\x06memory\x02\x00" + // exports
	"\x0a\x04\x01\x02\x00\x0b" // code: end

// jobs adds a module, runs it and removes it.
func jobs(s *scenario) {
	b := block{address: s.step(newHTTP("POST /v1/malloc").withBody(`{"size":8}`)).Address}
	defer s.free(b)
	s.step(newHTTP("PUT /v1/jobs/%s", s.id).withBody("%s", emptyJob))
	s.expectListed("/v1/jobs", 1)
	s.step(newHTTP("POST /v1/jobs").withBody(`{"job":%q,"addresses":["%s"]}`, s.id, b.address))
	s.discard("/v1/jobs/%s", s.id)
	s.linger()
	s.expectListed("/v1/jobs", 0)
}
