package httpdrill

import (
	"net/http"
	"time"
)

const snapshotTimeout = 20 * time.Second

// snapshots takes a snapshot, reads it, saves it as a file, removes it and loads the file.
func snapshots(s *session) {
	b, note := s.allocate(""), s.unique()
	s.write(b)
	listed := func() (ids []string) {
		var list struct{ Snapshots []struct{ ID, Note string } }
		s.get(to("GET /v1/snapshots"), &list)
		for _, x := range list.Snapshots {
			if x.Note == note {
				ids = append(ids, x.ID)
			}
		}
		return ids
	}
	expectListed := func(want int) {
		ids := listed()
		s.expect(len(ids) == want, "%d snapshots have the note %s, but the acknowledged changes should leave %d", len(ids), note, want)
	}
	drop := func(id string) *exchange {
		return s.change(to(routeDropSnapshot, id).within(snapshotTimeout), http.StatusNoContent)
	}
	s.atEnd(func() {
		for _, id := range listed() {
			drop(id)
		}
	})

	taken := s.change(to(routeSnap).with(`{"note":%q}`, note).within(snapshotTimeout), http.StatusCreated, http.StatusConflict)
	if taken.fields.Error.Code == "lost" { // a failed machine has a page of shared memory
		s.skip()
	}
	s.expectStatus(taken.request, taken.reply, []int{http.StatusCreated})
	id, then := taken.fields.ID, b.text
	s.write(b)
	s.repeat(taken)
	expectListed(1)

	// Faults that wipe disks may take the only copies of a new snapshot. Package drill, which knows the faults, checks that.
	read := s.call(to("GET /v1/snapshots/{id}/memory/{addr}", id, b.textAt()).query(sizeQuery(len(then))).within(snapshotTimeout), http.StatusOK, http.StatusNotFound)
	s.expect(read.status != http.StatusOK || string(read.body) == then, "snapshot %.8s holds %q at %s, but it was taken after %q was written and before the next write", id, read.body, b.textAt(), then)
	s.expect(read.status == http.StatusOK || read.fields.Error.Code == "missing", "snapshot %.8s is missing the block at %s: %s", id, b.addr, read)
	file := s.attempt(s.anyNode(), to("GET /v1/snapshots/{id}/file", id).within(snapshotTimeout))

	dropped := drop(id)
	s.repeat(taken)
	expectListed(0)
	if file.status != http.StatusOK {
		s.skip()
	}
	if len(file.body) == maxBody { // cut short: the heap holds too much of other programs' data
		return
	}
	loaded := s.change(to(routeLoadSnapshot).with("%s", file.body).within(snapshotTimeout), http.StatusCreated)
	s.expect(loaded.fields.ID == id, "the file of snapshot %.8s was loaded as %.8s", id, loaded.fields.ID)
	s.repeat(dropped)
	expectListed(1)
}
