package starts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"dmalloc/internal/core/cluster/rollback"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// File is the name of the file in a node's data directory.
const File = "starts.json"

// Record is a node's knowledge of starts. It is safe for concurrent use. The zero value has no starts of its own, and no file.
type Record struct {
	path    string
	changed chan struct{} // capacity 1; wakes Run

	saveMu sync.Mutex // orders the writes of the file

	mu      sync.Mutex // guards content; a History in it is replaced, never modified
	content content
}

// content is what the file stores.
type content struct {
	Own    rollback.History        `json:"own"`
	Peers  map[message.NodeID]peer `json:"peers,omitempty"`
	Barred string                  `json:"barred,omitempty"` // why the node must not run from these files
}

// peer is the last history that another node has presented.
type peer struct {
	Incarnation uint64           `json:"incarnation"`
	Starts      rollback.History `json:"starts"`
}

// envelope is the format of the file.
type envelope struct {
	Sum     uint32          `json:"sum"` // the CRC-32 of Content
	Content json.RawMessage `json:"content"`
}

// Open reads the record in a data directory, and adds the start with the given boot number.
func Open(dir string, boot uint64) (*Record, error) {
	r := &Record{path: filepath.Join(dir, File), changed: make(chan struct{}, 1)}
	r.content = read(r.path)
	if r.content.Barred != "" {
		return nil, message.Errorf(message.Corrupt, "%s", r.content.Barred)
	}

	// No copy can be older than the first start, so that needs no random ID, and a new node need not wait for the disk.
	if boot == 1 && len(r.content.Own) == 0 {
		r.content.Own = rollback.History{{Boot: boot}}
		return r, nil
	}
	r.content.Own = r.content.Own.With(rollback.Start{Boot: boot, ID: rand.Uint32()})
	return r, r.save() // STARTS1
}

// read returns the content of the file, or nothing if that is missing or damaged (STARTS3).
func read(path string) content {
	var e envelope
	b, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(b, &e) != nil || crc32.ChecksumIEEE(e.Content) != e.Sum {
		return content{}
	}
	var c content
	if json.Unmarshal(e.Content, &c) != nil {
		return content{}
	}
	return c
}

// save replaces the file atomically and durably.
func (r *Record) save() error {
	if r.path == "" {
		return nil
	}
	r.saveMu.Lock()
	defer r.saveMu.Unlock()

	r.mu.Lock()
	inner, innerErr := json.Marshal(r.content)
	r.mu.Unlock()
	b, outerErr := json.Marshal(envelope{Sum: crc32.ChecksumIEEE(inner), Content: inner})
	if err := errors.Join(innerErr, outerErr); err != nil {
		return fmt.Errorf("encode %s: %w", File, err)
	}
	if err := powerfs.ReplaceFile(r.path, b); err != nil {
		return fmt.Errorf("save %s: %w", r.path, err)
	}
	return nil
}

// Run saves the changes of Judge and NoteVote until ctx ends. It passes failures to failed.
func (r *Record) Run(ctx context.Context, failed func(error)) {
	for ctx.Err() == nil || len(r.changed) > 0 {
		select {
		case <-r.changed:
			if err := r.save(); err != nil {
				failed(err)
			}
		case <-ctx.Done():
		}
	}
}

// Own returns this node's history, which ends with the current start. The caller must not modify it.
func (r *Record) Own() rollback.History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.content.Own
}

// NoteVote records that the node has voted in the current start (ROLLBACK2).
func (r *Record) NoteVote() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if own := slices.Clone(r.content.Own); len(own) > 0 && !own.Last().Voted {
		own[len(own)-1].Voted = true
		r.content.Own = own
		wait.Signal(r.changed)
	}
}

// Judge reports whether a peer that presents the history h runs from an old copy of its files. If not, it remembers h.
func (r *Record) Judge(node message.NodeID, incarnation uint64, h rollback.History) (outdated bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seen := r.content.Peers[node]
	switch {
	case incarnation < seen.Incarnation: // its replicas have been replaced, so their votes do not count anyway
		return false
	case incarnation == seen.Incarnation && h.Outdated(seen.Starts):
		return true
	case incarnation == seen.Incarnation && h.Last().Is(seen.Starts.Last()): // nothing new
		return false
	}

	if r.content.Peers == nil {
		r.content.Peers = map[message.NodeID]peer{}
	}
	r.content.Peers[node] = peer{Incarnation: incarnation, Starts: h}
	wait.Signal(r.changed) // STARTS2
	return false
}

// Seen returns the latest start of a peer that this node has accepted, or the zero Start.
func (r *Record) Seen(node message.NodeID, incarnation uint64) rollback.Start {
	r.mu.Lock()
	defer r.mu.Unlock()
	if seen := r.content.Peers[node]; seen.Incarnation == incarnation {
		return seen.Starts.Last()
	}
	return rollback.Start{}
}

// Bar makes every later start from these files fail with the text of why (STARTS4). A service manager would otherwise restart the
// node until no peer is up that knows better.
func (r *Record) Bar(why error) error {
	r.mu.Lock()
	r.content.Barred = why.Error()
	r.mu.Unlock()
	return r.save()
}
