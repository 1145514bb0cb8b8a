package ranks

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// A supervisor's first line is the greeting, followed by the protocol version.
	greeting = "dmalloc rank supervisor, protocol "
	version  = "2"

	heartbeatInterval = time.Second
	maxMissed         = 10       // heartbeats, after which a link has failed
	maxChunk          = 64 << 10 // bytes of a stream in one frame
	window            = 2        // chunks of a stream that may be unacknowledged; the sender then waits
	maxQueued         = 64       // frames that wait to be written; send then waits
)

// The streams, numbered like their descriptors.
const (
	stdin = iota
	stdout
	stderr
	streams // their number
)

// kind is the type of a frame. The comments below say what the frame's other fields mean.
type kind int

const (
	heartbeat kind = iota
	chunk          // Data of stream N; no data ends the stream
	consumed       // acknowledges a chunk of stream N

	// From the launcher.
	prepare  // get ready to run Spec
	start    // Text is the job's heap
	deliver  // signal N
	suspend  // stop the rank, and expect no heartbeats until the next command
	resume   // continue the rank
	end      // end the rank and its descendants
	departed // rank N is the first to exit, and the job continues

	// From a supervisor.
	ready    // N is the rank's node, and Text the job's heap if this is rank 0
	failed   // the rank cannot start: Text says why, and N is the exit status
	exited   // N is the rank's wait status
	finished // no process is left, and all output has been sent; N is 1 if the rank itself needed SIGKILL
	starved  // the job's heap has run out of memory: Text says how
	outlived // the rank's own process has exited, but its process group is still handling the user's SIGTERM; exited follows
)

// frame is a message on a link.
type frame struct {
	Kind kind
	N    int
	Text string
	Data []byte
	Spec *Spec

	written chan struct{} // if not nil, closed when the frame has been written
}

// link is one end of the connection between the launcher and a supervisor, which is the process that runs one rank. Frames can
// be sent before the link is connected; they wait in its queue until run starts.
//
// It carries the three standard streams in chunks, with flow control: a sender may have window chunks of a stream in flight, and
// the receiver acknowledges each one when it has consumed it. So a received chunk always fits into its channel (RANKS3).
type link struct {
	ctx     context.Context         // ends when the link has failed or been closed
	fail    context.CancelCauseFunc // ends ctx
	out     chan frame              // frames that wait to be written
	chunks  [streams]chan []byte    // received and not yet consumed
	unacked [streams]chan struct{}  // one value for each chunk in flight
	missed  atomic.Int32            // heartbeat intervals since the last byte arrived
	patient atomic.Bool             // missed heartbeats do not count; set by a supervisor whose launcher is local or suspended
}

func newLink(ctx context.Context) *link {
	l := &link{out: make(chan frame, maxQueued)}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	for s := range streams {
		l.chunks[s] = make(chan []byte, window)
		l.unacked[s] = make(chan struct{}, window)
	}
	return l
}

// send queues a frame, or drops it if the link has failed.
func (l *link) send(f frame) {
	select {
	case l.out <- f:
	case <-l.ctx.Done():
	}
}

// sendStream sends everything that it reads from r. After the link has failed, it discards the rest, so that a rank can still write
// while it ends.
func (l *link) sendStream(stream int, r io.Reader) {
	buf := make([]byte, maxChunk)
	for {
		n, _ := io.ReadAtLeast(r, buf, 1) // any error ends the stream
		select {
		case l.unacked[stream] <- struct{}{}: // blocks while the window is full
			l.send(frame{Kind: chunk, N: stream, Data: append([]byte(nil), buf[:n]...)})
		case <-l.ctx.Done():
		}
		if n == 0 { // the empty chunk has told the peer that the stream has ended
			return
		}
	}
}

// run connects the link and returns when reading fails. It passes the frames that are not about streams or heartbeats to handle.
// The caller unblocks r and w when l.ctx ends.
func (l *link) run(r io.Reader, w io.Writer, handle func(frame)) {
	go l.write(w)
	go l.watch()

	in := gob.NewDecoder(progress{Reader: r, missed: &l.missed})
	for {
		var f frame
		err := in.Decode(&f)
		if err == nil {
			err = l.receive(f, handle)
		}
		if err != nil {
			l.fail(err)
			return
		}
	}
}

var errProtocol = errors.New("the connection carried invalid data")

// receive dispatches a frame. It never waits for the consumer of a stream (RANKS3).
func (l *link) receive(f frame, handle func(frame)) error {
	if f.Kind == heartbeat {
		return nil
	}
	if f.Kind != chunk && f.Kind != consumed {
		handle(f)
		return nil
	}

	stream := f.N
	if stream < 0 || stream >= streams || len(f.Data) > maxChunk {
		return errProtocol
	}
	switch {
	case f.Kind == chunk && len(l.chunks[stream]) < window:
		l.chunks[stream] <- f.Data
	case f.Kind == consumed && len(l.unacked[stream]) > 0:
		<-l.unacked[stream]
	default: // the peer has exceeded its window, or acknowledged a chunk that was not sent
		return errProtocol
	}
	return nil
}

// write sends the queued frames, and a heartbeat at each interval, until the link ends.
func (l *link) write(w io.Writer) {
	out := gob.NewEncoder(w)
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		var f frame
		select {
		case f = <-l.out:
		case <-tick.C: // the zero frame is a heartbeat
		case <-l.ctx.Done():
			return
		}
		_ = out.Encode(f) // the reader reports the failure, after the peer's last frames
		if f.written != nil {
			close(f.written)
		}
	}
}

var errSilent = fmt.Errorf("no heartbeat for %v", maxMissed*heartbeatInterval)

// watch fails the link after too many missed heartbeats. It counts ticks instead of reading the clock, so that the time for which
// this process was stopped does not count.
func (l *link) watch() {
	for {
		select {
		case <-time.After(heartbeatInterval):
			if l.patient.Load() {
				continue
			}
			missed := l.missed.Add(1)
			if missed > maxMissed {
				l.fail(errSilent)
			}
		case <-l.ctx.Done():
			return
		}
	}
}

// progress is a reader that counts any bytes as a heartbeat, because a whole frame can take long on a slow network.
type progress struct {
	io.Reader
	missed *atomic.Int32
}

func (p progress) Read(b []byte) (int, error) {
	defer p.missed.Store(0)
	return p.Reader.Read(b)
}

// awaitGreeting reads up to the supervisor's greeting and checks its version. It skips what a remote login prints before that.
func awaitGreeting(r *bufio.Reader) error {
	for {
		line, err := r.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull { // a very long line is skipped in pieces
			return err
		}

		_, theirVersion, found := strings.Cut(string(line), greeting)
		if !found {
			continue
		}
		if theirVersion != version+"\n" {
			return errors.New("the host has a different version of dmalloc; install the same version on every host")
		}
		return nil
	}
}
