package daemon

import (
	"bytes"
	"sync"
)

// journalBytes is how much of a node's recent log is kept in memory for later requests.
const journalBytes = 256 << 10

// journal is a bounded buffer of the most recent lines written to it.
type journal struct {
	mu   sync.Mutex // guards what follows
	kept []byte     // whole lines
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.kept = append(j.kept, p...)
	if over := len(j.kept) - journalBytes; over > 0 {
		// Drop the excess bytes and the rest of the line in which they end, even if that line is longer than the buffer.
		_, rest, _ := bytes.Cut(j.kept[over-1:], []byte("\n"))
		j.kept = rest // the dropped bytes are freed when append next reallocates
	}
	return len(p), nil
}

// Last returns a copy of the buffered lines.
func (j *journal) Last() []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	return bytes.Clone(j.kept)
}
