package admin

import (
	"os"
	"sync"
	"time"

	"dmalloc/repl/internal/userfile"
)

// stampInterval is how long a live file keeps its modification time. xdot polls that time once a second. Up to version 1.3, it
// reloads the file when the time has changed. Later versions wait until two polls in a row have seen the same new time, so they
// never reload a file whose time changes every second. This interval spans two polls, even if they are a little late.
const stampInterval = 2200 * time.Millisecond

// liveFile is a graph file that is rewritten while xdot may be showing it. Its contents change at once, but its modification time
// advances only once in a stampInterval. Every reload therefore gets the newest graph, and any version of xdot starts one at most
// about three seconds after a change.
//
// The time always advances once more after the last write. That announces a write that kept the old time. It also reaches an xdot
// that was just starting, which reads the file first and its time later, and so misses a write between the two.
type liveFile struct {
	name string
	view string // the kind of graph

	mu       sync.Mutex
	dot      string      // the contents
	stamp    time.Time   // the modification time
	announce *time.Timer // advances the stamp; nil if it has advanced since the last write
}

// write replaces the contents, unless they are the same.
func (f *liveFile) write(dot string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if dot == f.dot {
		return nil
	}

	idle := f.announce == nil
	if idle && time.Since(f.stamp) >= stampInterval {
		f.stamp = time.Now()
	}
	if err := writeGraph(userfile.Save, f.name, f.view, dot, f.stamp); err != nil {
		return err
	}
	f.dot = dot

	if idle {
		f.announce = time.AfterFunc(stampInterval-time.Since(f.stamp), f.flush)
	}
	return nil
}

// flush advances the modification time now, if a write is waiting for that. The owner of the file calls it after the last write.
func (f *liveFile) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.announce == nil {
		return
	}

	f.announce.Stop()
	f.announce = nil
	f.stamp = time.Now()
	_ = os.Chtimes(f.name, time.Time{}, f.stamp) // some file systems refuse, which is no reason to stop writing the graph
}
