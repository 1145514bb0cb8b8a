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

// longTTL outlasts every scenario, even under a wrong clock.
const longTTL = 24 * time.Hour

// conditions checks that a conditional change of a key or a document succeeds if and only if its condition holds. body is a format
// for a number.
func (s *scenario) conditions(path, body string) {
	put := func() httpRequest { return to("PUT %s", path).with(body, s.value()) }
	remove := to("DELETE %s", path)
	old := s.step(put().provided("If-None-Match", "*")).etag
	s.step(put().provided("If-None-Match", "*"), message.Conflict)
	s.linger()
	current := s.step(put().provided("If-Match", old)).etag
	s.step(put().provided("If-Match", old), message.Conflict)
	s.step(remove.provided("If-Match", old), message.Conflict)
	s.linger()
	s.step(remove.provided("If-Match", current))
	s.step(put().provided("If-Match", "*"), message.Conflict)
}

func keyConditions(s *scenario) { s.conditions(fmt.Sprintf("/v1/tables/%s/%s", s.object, s.id), "%d") }

// copying exports a table, and imports the file into its successor. Keys must keep their values and their deadlines.
func copying(s *scenario) {
	awkward := oneOf(s.dice, ``, ` a, b `, `\"a\"\nb`, `null`, `007`, `é\\n\t`) // as in a JSON string
	table, began := "/v1/tables/"+s.id, time.Now()
	create, export := to("PUT %s", table).with(`{"keys":"int","type":"text"}`), to("GET /v1/export/%s?format=%s", s.id, []string{"csv", "jsonl"}[s.dice.IntN(2)])
	defer s.discard("%s", table)
	s.step(create)
	s.step(to("POST /v1/batch/put").with(`{"table":%q,"puts":[{"key":"-3","value":"%s"},{"key":"10","value":"2","ttl":"%s"},{"key":"9","value":"3"}]}`, s.id, awkward, longTTL))
	s.linger()
	file := s.step(export).body
	s.step(to("DELETE %s", table))
	s.step(create)
	s.step(to("POST /v1/import/%s", s.id).with("%s", file))
	rows := s.step(to("GET %s?values=true", table)).Keys
	s.expect(slices.Equal(plainRows(rows...), []row{{"-3", awkward}, {"9", "3"}, {"10", "2"}}), "importing %q gave the rows %s", file, plainRows(rows...))
	left := time.Duration(s.expectBody(to("GET %s/10", table), `"2"`).number("Ms-Left")) * time.Millisecond
	s.expect(s.skewed(s.since) || (longTTL-left).Abs() <= time.Since(began)+2*s.cfg.Skew+5*time.Millisecond, "a key with a TTL of %v has %v left", longTTL, left)
}

// fencing lets a lock expire while another client waits for it. Nothing that the first holder sends afterwards may have an effect.
func fencing(s *scenario) {
	s.check = history.Locks
	lock, key := "/v1/locks/"+s.id, fmt.Sprintf("/v1/tables/%s/%s", s.object, s.id)
	write := func(token number) httpRequest {
		return to("POST /v1/transactions").with(`{"if":[{"lock":%q,"token":"%d"}],"do":[{"put":{"table":%q,"key":%[1]q,"value":%[2]d}}]}`, s.id, token, s.object)
	}
	old := s.step(to("POST %s", lock).with(`{"ttl":"200ms"}`)).Token
	token := s.step(to("POST %s", lock).with(`{"ttl":"%s","wait":"500ms"}`, longTTL), message.Done, message.Taken).Token
	if token == 0 { // a clock is slow
		return
	}
	defer s.discard("%s?token=%d", lock, token)
	defer s.discard("%s", key)
	s.expect(token > old, "token %d followed token %d", token, old)
	s.step(to("DELETE %s?token=%d", lock, old), message.Fenced)
	brief, cancel := context.WithTimeout(s.serving, rand.N(longestPause/2))
	defer cancel()
	_, _ = s.slow.AcquireLock(brief, s.id, client.LockOptions{TTL: lockTTL, Wait: client.NoWait}) // a client that gives up must not affect the holder
	s.linger()
	s.expectListed("/v1/locks?limit=1&from="+s.id, 1)
	s.step(write(token))
	s.step(write(old), message.Conflict)
	if s.expectBody(to("GET %s", key), fmt.Sprint(token)); s.running() {
		s.tally("write under a lock", 1)
		s.tally("frozen", 1)
	}
}

// renewing holds a lock for longer than its TTL. While its context lasts, the cluster must agree.
func renewing(s *scenario) {
	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()
	l, err := oneOf(s.dice, s.producer, s.slow).Lock(ctx, s.id, client.LockOptions{TTL: lockTTL / 2})
	if err != nil {
		return // the workload "locks" judges errors
	}
	s.linger()
	get := to("GET /v1/locks/%s", s.id)
	until := time.Now().Add(l.Left())
	x := s.step(get, message.Done, message.Missing)
	agrees := uint64(x.Token) == l.Token() && time.Until(until).Milliseconds() <= x.LeftMS+2 // deadlines are whole milliseconds
	s.expect(agrees || l.Context().Err() != nil || s.skewed(0) || s.cfg.Skew > 0, "the holder relies on token %d for %v, but the lock is %s", l.Token(), time.Until(until), x.body)
	if l.Unlock(ctx) == nil {
		s.step(get, message.Missing)
	}
}

// inNamespace gives steps a new namespace, which has the scenario's name. The directory remembers few dropped namespaces, and
// the user's retries need those records, so it takes over the name of an earlier scenario whose requests can have no more effects.
func inNamespace(steps func(*scenario)) func(*scenario) {
	return func(s *scenario) {
		select {
		case earlier := <-s.vacated:
			if !s.rolledBack(earlier.since) {
				s.id = earlier.id
			}
		default:
		}
		s.step(to("PUT /v1/namespaces/%s", s.id).with("{}"))
		steps(s)
		if s.discard("/v1/namespaces/%s", s.id); !s.unsure {
			s.vacated <- s
		}
	}
}

func documentConditions(s *scenario) {
	id := s.step(to("POST /v1/documents/%s", s.id).with(`{"entries":[{"n":1}]}`)).ID
	s.conditions("/v1/documents/"+s.id+"/d", `{"entries":[{"n":%d}]}`)
	listed := s.step(to("GET /v1/documents/%s", s.id)).Documents
	s.expect(len(listed) == 1 && listed[0].ID == id, "the namespace has the documents %v instead of %s", listed, id)
}

// editing makes every kind of change to a document, and then sends the first edit again under its ID, with another idempotency key.
// A watcher that resumes after each edit must be told of each.
func editing(s *scenario) {
	seen := client.Seen{Name: fmt.Sprint(s.id, "/", s.value())}
	edit := func(i int, changes string) {
		s.step(to("PATCH /v1/documents/%s", seen.Name).with(`{"changes_id":"edit%d","changes":[%s]}`, i, changes))
	}
	edits := []string{`["+",0,{"n":1}],["+",1,{"_id":"a","n":2}],["+",2,{"_id":"b","n":3}]`, `["M",{"_id":"b","n":4}],[">",0,"b"]`, `["-","a"]`}
	for i, changes := range edits {
		edit(i, changes)
		s.awaitEdit(&seen, fmt.Sprint("edit", i))
	}
	s.linger()
	edit(0, edits[0])
	entries := s.step(to("GET /v1/documents/%s", seen.Name)).Entries
	s.expect(slices.Equal(entries, []entry{{4}, {1}}), "the edits %s gave the entries %v", strings.Join(edits, "; "), entries)
}

func (s *scenario) awaitEdit(seen *client.Seen, id string) {
	for told := false; !told && s.running() && s.serving.Err() == nil; {
		ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
		err := s.heaps[s.dice.IntN(len(s.heaps))].WatchDocuments(ctx, []client.Seen{*seen}, func(e client.DocumentEvent) error {
			if told = slices.Contains(e.Edits, id); told {
				seen.Hash, seen.Rev = e.Hash, e.Rev
				return io.EOF
			}
			return nil
		})
		cancel()
		s.expect(told || wait.Sleep(s.serving, retryPause), "a watcher was never told of %s: %v", id, err)
	}
}

// busyDocument repeats an insert after more edits than the document itself remembers.
func busyDocument(s *scenario) {
	q := appendEntry(s.run, &cell{kind: documentCell, name: s.id}, nil)
	q.unrecorded, q.step = true, true
	name, by := s.path(q.cells[0]), s.newCaller(q, s.dice.IntN(2) == 0, s.dice)
	ctx, cancel := s.lifetime(q)
	defer cancel()
	defer s.discard("/v1/documents/%s", name)
	if first, err := s.send(q, by, s.dice); err == nil && s.running() && s.editWatched(ctx, name) {
		s.repeat(q, by, s.since, first, s.dice)
		n := len(s.step(to("GET /v1/documents/%s", name)).Entries)
		s.expect(n == document.HistoryLen+2, "%d inserts gave %d entries", document.HistoryLen+2, n)
		s.tally("busy document", 1)
	}
}

// editWatched inserts more entries than a history holds, and reports whether all were acknowledged. A watcher that stays connected
// must be told of each, unless it falls behind by a whole history. The watcher ends with ctx at the latest.
func (s *scenario) editWatched(ctx context.Context, name string) bool {
	told, behind, ended := map[string]bool{}, false, make(chan error, 1)
	s.servers.Go(func() {
		ended <- s.heaps[0].WatchDocuments(ctx, []client.Seen{{Name: name}}, func(e client.DocumentEvent) error {
			for _, id := range e.Edits {
				told[id] = true
			}
			if behind = behind || len(e.Edits) == document.HistoryLen; told[fmt.Sprint("edit", document.HistoryLen)] {
				return io.EOF
			}
			return nil
		})
	})
	limited, cancel := context.WithTimeout(ctx, s.cfg.Patience/3)
	defer cancel()
	insert := []client.DocumentChange{{Kind: client.DocumentInsert, Entry: client.DocumentEntry{Body: message.JSON(entry{})}}}
	for i := range document.HistoryLen + 1 {
		if _, err := s.heaps[1].EditDocument(limited, name, &client.DocumentEdit{ID: fmt.Sprint("edit", i), Changes: insert}, client.AnyVersion); err != nil {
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
	b := block{address: s.step(to("POST /v1/malloc").with(`{"size":8}`)).Address}
	defer s.free(b)
	s.step(to("PUT /v1/jobs/%s", s.id).with("%s", emptyJob))
	s.expectListed("/v1/jobs", 1)
	s.step(to("POST /v1/jobs").with(`{"job":%q,"addresses":["%s"]}`, s.id, b.address))
	s.discard("/v1/jobs/%s", s.id)
	s.linger()
	s.expectListed("/v1/jobs", 0)
}
