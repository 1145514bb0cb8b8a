package admin_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/dotgen"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/admin"
	_ "dmalloc/repl/features"
	"dmalloc/repl/internal/stub"
)

// drawn is a heap whose picture is a number that counts up.
type drawn struct {
	now   atomic.Int64
	news  chan struct{} // somebody asks for the next picture
	shown chan error    // what show returned
}

func newDrawn() *drawn { return &drawn{news: make(chan struct{}), shown: make(chan error)} }

func (d *drawn) picture(what string) string {
	return what + " " + strings.Repeat("+", int(d.now.Load()))
}

func (d *drawn) draw(_ context.Context, what string) (string, error) {
	return dotgen.Signature + d.picture(what), nil
}

func (d *drawn) watch(ctx context.Context, what string, show func(string) error) error {
	for {
		select {
		case <-d.news:
			err := show(dotgen.Signature + d.picture(what))
			d.shown <- err
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// change has the watcher see the next picture.
func (d *drawn) change() error {
	d.now.Add(1)
	d.news <- struct{}{}
	return <-d.shown
}

// content returns the picture in a file.
func content(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimPrefix(string(b), dotgen.Signature)
}

// The file has each picture as it comes, and at the end what the last commands did.
func TestKeepCurrent(t *testing.T) {
	d, file := newDrawn(), filepath.Join(t.TempDir(), "c.dot")
	stop, err := admin.KeepCurrent(t.Context(), d.draw, d.watch, file, "cluster", func(err error) { t.Error(err) })
	if err != nil || content(t, file) != "cluster " {
		t.Fatalf("%v: %s", err, content(t, file))
	}
	if err := d.change(); err != nil || content(t, file) != "cluster +" {
		t.Errorf("%v: after a change the file has %q", err, content(t, file))
	}
	d.now.Add(1)
	stop()
	if content(t, file) != "cluster ++" {
		t.Errorf("at the end the file has %q", content(t, file))
	}
}

// window follows a file as DotWidget.update does in xdot's ui/window.py.
type window struct {
	delays  bool // as in xdot 1.4 and later
	seen    time.Time
	changed bool
	shown   string
}

func (w *window) poll(t *testing.T, file string) {
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	isNew := !info.ModTime().Equal(w.seen)
	reloads := isNew
	if w.delays {
		reloads = w.changed && !isNew
	}
	w.seen = info.ModTime()
	w.changed = isNew
	if reloads {
		w.shown = content(t, file)
	}
}

// Every version of xdot shows every change within four seconds, however often the graph changes, and whenever xdot polls. The
// file itself is never behind, and is left alone when the changes end.
func TestXdotFollowsABusyGraph(t *testing.T) {
	const tick = 100 * time.Millisecond
	const second, limit, busy, end = 10, 35, 100, 200 // in ticks; the limit leaves half a second for drawing
	for _, period := range []int{1, 7, 10, 15, 23, 45} {
		synctest.Test(t, func(t *testing.T) {
			d, file := newDrawn(), filepath.Join(t.TempDir(), "c.dot")
			stop, err := admin.KeepCurrent(t.Context(), d.draw, d.watch, file, "cluster", func(err error) { t.Error(err) })
			if err != nil {
				t.Fatal(err)
			}
			defer stop()

			var windows [second][2]window // an old and a new xdot for each tick of a second
			for phase := range windows {
				windows[phase][1].delays = true
			}
			var history []string // the graph at each tick; a later graph is longer
			for now := range end {
				if now < busy && now%period == 0 {
					if err := d.change(); err != nil {
						t.Fatal(err)
					}
				}
				history = append(history, d.picture("cluster"))
				if got := content(t, file); got != history[now] {
					t.Fatalf("the file has %q, want %q", got, history[now])
				}

				for i := range windows[now%second] {
					w := &windows[now%second][i]
					w.poll(t, file)
					due := now + second - limit // the next poll would be too late for this tick's graph
					if due >= 0 && len(w.shown) < len(history[due]) {
						t.Fatalf("a change every %d ticks: at tick %d, xdot is %+v, want it to show %q", period, now, *w, history[due])
					}
					if now >= end-5*second && w.changed {
						t.Fatalf("a change every %d ticks: the modification time still changes at tick %d", period, now)
					}
				}
				time.Sleep(tick)
				synctest.Wait()
			}
		})
	}
}

// xdot reads a file, lays it out, and only then notes its modification time. It must not miss a change in between.
func TestXdotStartsDuringAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, file := newDrawn(), filepath.Join(t.TempDir(), "c.dot")
		stop, err := admin.KeepCurrent(t.Context(), d.draw, d.watch, file, "cluster", func(err error) { t.Error(err) })
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
		time.Sleep(time.Minute)

		read := content(t, file)
		if err := d.change(); err != nil {
			t.Fatal(err)
		}
		w := window{delays: true}
		w.poll(t, file)
		w.shown = read
		w.changed = false
		for range 5 {
			time.Sleep(time.Second)
			synctest.Wait()
			w.poll(t, file)
		}
		if w.shown != "cluster +" {
			t.Errorf("xdot shows %q, want the changed graph", w.shown)
		}
	})
}

// Where the file cannot be written any more, the user is told once.
func TestKeepCurrentIsLost(t *testing.T) {
	d, dir := newDrawn(), filepath.Join(t.TempDir(), "gone")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	lost := make(chan error, 9)
	stop, err := admin.KeepCurrent(t.Context(), d.draw, d.watch, filepath.Join(dir, "c.dot"), "cluster", func(err error) { lost <- err })
	if err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := d.change(); err == nil {
		t.Error("a file in no directory was written")
	}
	if err := <-lost; !strings.Contains(err.Error(), "stopped updating") {
		t.Error(err)
	}
	stop()
	if len(lost) > 0 {
		t.Errorf("told again: %v", <-lost)
	}
	if _, err := admin.KeepCurrent(t.Context(), d.draw, nil, "c.dot", "cluster", nil); message.CodeOf(err) != message.Unsupported {
		t.Errorf("without a watcher: %v", err)
	}
}

// A script goes on while its file follows, and the last command is in it. A file that is drawn without --follow stays as it is.
func TestGraphFollows(t *testing.T) {
	t.Chdir(t.TempDir())
	d := newDrawn()
	var out, errs strings.Builder
	draw := func(ctx context.Context, what string) (string, error) { // each time another picture
		d.now.Add(1)
		return d.draw(ctx, what)
	}
	o := repl.Options{Heap: stub.New(), Grapher: draw, Watcher: d.watch, Out: &out, Err: &errs, In: strings.NewReader("")}
	o.Commands = []string{"graph c.dot cluster --follow; graph still.dot --follow; graph still.dot; m 100"}
	if status := repl.Run(t.Context(), o); status != repl.ExitOK || content(t, "c.dot") != "cluster +++++" || content(t, "still.dot") != "allocations ++++" {
		t.Errorf("status %d, %q, %q: %s%s", status, content(t, "c.dot"), content(t, "still.dot"), out.String(), errs.String())
	}
	if !strings.Contains(out.String(), "will be updated until this shell exits") {
		t.Errorf("said %q", out.String())
	}
}

// A shell keeps a bounded number of files current.
func TestGraphFollowsSoMany(t *testing.T) {
	t.Chdir(t.TempDir())
	d := newDrawn()
	var out, errs strings.Builder
	o := repl.Options{Heap: stub.New(), Grapher: d.draw, Watcher: d.watch, Out: &out, Err: &errs, In: strings.NewReader("")}
	for i := range 17 {
		o.Commands = append(o.Commands, fmt.Sprintf("graph %d.dot --follow", i))
	}
	if status := repl.Run(t.Context(), o); status != repl.ExitFailed || !strings.Contains(errs.String(), "already updating 16 files") {
		t.Errorf("status %d: %s", status, errs.String())
	}
}

// A file that the user has put in place of a followed graph is not replaced either.
func TestKeepCurrentReplacesOnlyGraphs(t *testing.T) {
	const topology = "graph ring { 0 -- 1 -- 2 -- 0; }\n"
	d, file := newDrawn(), filepath.Join(t.TempDir(), "ring.dot")
	stop, err := admin.KeepCurrent(t.Context(), d.draw, d.watch, file, "cluster", func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	stub.WriteFiles(t, map[string]string{file: topology})
	if err := d.change(); err == nil || !strings.Contains(err.Error(), "dmalloc did not draw it") {
		t.Errorf("an update returned %v, want a refusal", err)
	}
	stop()

	if _, err := admin.KeepCurrent(t.Context(), d.draw, d.watch, file, "cluster", nil); err == nil {
		t.Error("a second graph follows into the file")
	}
	if got := content(t, file); got != topology {
		t.Errorf("the file has %q", got)
	}
}
