//go:build long

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/chromedp/chromedp"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// A program uses one client library on a stage. From its start, it watches the news, and holds the lock that has its name.
type program interface {
	name() string
	// beginChange starts a change that writes a value of this size, and that would be noticed if it were applied twice.
	beginChange(size int)
	// beginLoad starts the threads of a load.
	beginLoad(load)
	// applied reads from the cluster how many of those changes it has applied.
	applied(context.Context, *client.Heap) (int, error)
	report() programReport
}

// A load is a number of threads, each of which transfers its own part of loadBlock.
type load struct {
	Writers, Readers int
	Size             int           // of each request
	Rounds           int           // requests of each thread
	Timeout          time.Duration // after which a request is abandoned; if it is 0, every request must succeed
}

// programReport is what a program knows.
type programReport struct {
	HasLock bool                   // its library has locks
	Held    bool                   // it has not lost its lock
	Watches map[string]watchReport // by what they watch
	Changes int                    // that it has completed
	Busy    int                    // threads of its load that have not ended
	Error   string                 // of a call or a watch
}

// watchReport is what a watch has delivered last.
type watchReport struct {
	Size  int // of the text
	Fresh bool
}

func (s *stage) startPrograms() {
	s.programs = []program{startGoProgram(s), startPythonProgram(s), startPageProgram(s)}
}

// countedProgram is a program that counts its changes in countsTable. Its value is the program's name.
type countedProgram string

func (p countedProgram) name() string { return string(p) }

func (p countedProgram) applied(ctx context.Context, h *client.Heap) (int, error) {
	return client.TableOf[string, int](h, countsTable).Get(ctx, p.name())
}

// goClientProgram uses the Go client, in the test's process.
type goClientProgram struct {
	countedProgram
	stage *stage
	conn  *client.Conn
	lock  *client.Lock
	tasks sync.WaitGroup

	mu    sync.Mutex // guards known
	known programReport
}

func startGoProgram(s *stage) program {
	ctx := s.t.Context()
	entrance := s.entrance(stageMessagePort)
	var options client.Options
	if s.scenario.balanced {
		options.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != entrance {
				return nil, syscall.EHOSTUNREACH
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}

	p := &goClientProgram{countedProgram: "go", stage: s}
	p.known = programReport{HasLock: true, Watches: map[string]watchReport{"key": {Fresh: true}, "document": {Fresh: true}}}
	var err error
	p.conn, err = client.DialWith(ctx, entrance, options)
	s.check(err)
	s.t.Cleanup(func() {
		p.tasks.Wait()
		_ = p.conn.Close()
	})
	p.lock, err = p.conn.Lock(ctx, p.name(), client.LockOptions{})
	s.check(err)

	p.spawn(p.watchKey)
	p.spawn(p.watchDocument)
	return p
}

// spawn runs a function in the background, and records its error.
func (p *goClientProgram) spawn(f func(context.Context) error) {
	ctx := p.stage.t.Context()
	p.tasks.Go(func() {
		if err := f(ctx); err != nil {
			p.update(func(r *programReport) { r.Error = err.Error() })
		}
	})
}

func (p *goClientProgram) update(change func(*programReport)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.known)
}

func (p *goClientProgram) watchKey(ctx context.Context) error {
	seen := watchReport{Fresh: true}
	for e, err := range client.TableOf[string, string](p.conn.Heap, newsTable).Watch(ctx) {
		switch {
		case err != nil:
			return err
		case e.Kind == client.WatchState:
			seen.Fresh = e.Silence == 0
		case e.Kind == client.WatchPut:
			seen.Size = len(e.Value)
		}
		p.update(func(r *programReport) { r.Watches["key"] = seen })
	}
	return nil
}

func (p *goClientProgram) watchDocument(ctx context.Context) error {
	seen := watchReport{Fresh: true}
	var page *client.Document
	return p.conn.WatchDocuments(ctx, []client.Seen{{Name: newsDocument}}, func(e client.DocumentEvent) error {
		switch e.Kind {
		case client.DocumentState:
			seen.Fresh = e.Fresh
		case client.DocumentWhole:
			page = e.Document
		case client.DocumentChanged:
			page = document.Replay(page, e.Changes)
		}

		if page != nil {
			var entry struct{ Text string }
			if err := json.Unmarshal(page.Entries[0].Body, &entry); err != nil {
				return err
			}
			seen.Size = len(entry.Text)
		}
		p.update(func(r *programReport) { r.Watches["document"] = seen })
		return nil
	})
}

func (p *goClientProgram) beginChange(size int) {
	p.spawn(func(ctx context.Context) error {
		if _, err := client.TableOf[string, int](p.conn.Heap, countsTable).Increment(ctx, p.name(), 1, 0); err != nil {
			return err
		}
		if err := client.TableOf[string, string](p.conn.Heap, valuesTable).Put(ctx, p.name(), strings.Repeat("v", size)); err != nil {
			return err
		}
		p.update(func(r *programReport) { r.Changes++ })
		return nil
	})
}

func (p *goClientProgram) beginLoad(l load) {
	block, err := p.stage.observer.Named(p.stage.t.Context(), loadBlock)
	p.stage.check(err)

	p.update(func(r *programReport) { r.Busy = l.Writers + l.Readers })
	for thread := range l.Writers + l.Readers {
		part := block + message.Addr(thread*l.Size)
		p.spawn(func(ctx context.Context) error {
			for range l.Rounds {
				if err := p.transfer(ctx, l, part, thread < l.Writers); err != nil {
					return err
				}
			}
			p.update(func(r *programReport) { r.Busy-- })
			return nil
		})
	}
}

// transfer makes one request of a load. It is no error to abandon it.
func (p *goClientProgram) transfer(ctx context.Context, l load, part message.Addr, writes bool) (err error) {
	if l.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.Timeout)
		defer cancel()
	}

	data := bytes.Repeat([]byte("l"), l.Size)
	if writes {
		_, err = p.conn.WriteAt(ctx, data, part)
	} else {
		err = p.conn.ReadAt(ctx, data, part)
	}
	if l.Timeout > 0 {
		return nil
	}
	return err
}

func (p *goClientProgram) report() programReport {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.known
	r.Watches = maps.Clone(r.Watches)
	r.Held = p.lock.Context().Err() == nil
	return r
}

// pythonProgram uses the Python package of this checkout, in a process that takes commands on its standard input.
type pythonProgram struct {
	countedProgram
	stage    *stage
	commands io.Writer
	reports  *json.Decoder
}

func startPythonProgram(s *stage) program {
	cmd := exec.CommandContext(s.t.Context(), "/usr/bin/python3", "-B", "testdata/scenarios/program.py", s.entrance(stageHTTPPort))
	cmd.Env = []string{"PYTHONPATH=../../client/python/src"}
	cmd.Stderr = os.Stderr
	commands, err := cmd.StdinPipe()
	s.check(err)
	reports, err := cmd.StdoutPipe()
	s.check(err)
	s.check(cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	return &pythonProgram{countedProgram: "python", stage: s, commands: commands, reports: json.NewDecoder(reports)}
}

func (p *pythonProgram) beginChange(size int) {
	_, err := fmt.Fprintln(p.commands, "change", size)
	p.stage.check(err)
}

func (p *pythonProgram) beginLoad(l load) {
	_, err := fmt.Fprintln(p.commands, "load", l.Writers, l.Readers, l.Size, l.Rounds, l.Timeout.Seconds())
	p.stage.check(err)
}

func (p *pythonProgram) report() (r programReport) {
	_, err := fmt.Fprintln(p.commands, "report")
	p.stage.check(err)
	p.stage.check(p.reports.Decode(&r))
	return r
}

// pageProgram uses /client.js in Chromium. A browser decides by itself which connection a request uses, which matters behind a
// balancer.
type pageProgram struct{ tab *tab }

func startPageProgram(s *stage) program {
	origin := s.publicURL
	if origin == "" {
		origin = "http://" + s.addresses(stageHTTPPort)[0]
	}
	source, err := os.ReadFile("testdata/scenarios/program.js")
	s.check(err)

	s.t.Setenv("TMPDIR", "/run") // the site's own directory has too long a path for Chromium's socket
	b := openTab(s.t)
	b.do("open a page of the cluster", chromedp.Navigate(origin+"/healthz"))
	eval[bool](b, string(source))
	return pageProgram{b}
}

func (p pageProgram) name() string          { return "javascript" }
func (p pageProgram) beginChange(size int)  { eval[string](p.tab, fmt.Sprintf("beginChange(%d)", size)) }
func (p pageProgram) report() programReport { return eval[programReport](p.tab, "report()") }

// beginLoad does nothing, because /client.js has no blocks, and a page cannot abandon an edit.
func (p pageProgram) beginLoad(load) {}

func (p pageProgram) applied(ctx context.Context, h *client.Heap) (int, error) {
	d, _, err := h.Document(ctx, "pages/changes")
	if err != nil {
		return 0, err
	}
	return len(d.Entries), nil
}
