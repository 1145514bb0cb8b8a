package admin

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"dmalloc/internal/sys/graphviz"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

const (
	// xdotGrace is how long `graph` waits to see whether xdot starts. A later failure is reported in the background.
	xdotGrace = 300 * time.Millisecond
	// xdotGraceWithoutDisplay replaces it if no display seems to exist. xdot will then probably fail, which is worth waiting
	// for. It is still started, because it may have another way to open a window.
	xdotGraceWithoutDisplay = 5 * time.Second
)

// viewer is an xdot process that shows a graph which follows the cluster.
type viewer struct {
	close context.CancelFunc
	done  chan struct{} // closed when the process has ended and its file is removed
}

// viewers are the xdot windows of a shell, by the kind of graph.
type viewers map[string]viewer

// openXdot is `graph` without a file. The window lasts until the user closes it or the shell exits.
func openXdot(s *repl.Shell, c *repl.Call, draw repl.Grapher, watch repl.GraphWatcher, view string) (repl.Result, error) {
	r := repl.Result{
		Text:   "opened the " + view + " graph in xdot; it follows the cluster until you close it\n",
		Fields: []repl.Field{{"what", view}, {"viewer", "xdot"}},
	}
	if old, ok := repl.StateOf[viewers](s)[view]; ok {
		select {
		case <-old.done:
		default:
			r.Text = "xdot already shows the " + view + " graph\n"
			return r, nil
		}
	}

	orFile := fmt.Sprintf("to write a file instead, run `graph %s.dot %[1]s`", view)
	program, err := exec.LookPath("xdot")
	if err != nil {
		return repl.Result{}, message.Errorf(message.Unsupported,
			"cannot show the graph: xdot is not installed; install it with %s; %s", installXdot(), orFile)
	}

	dir, err := os.MkdirTemp("", "dmalloc-graph-")
	if err != nil {
		return repl.Result{}, fmt.Errorf("create a file for xdot: %w", err)
	}
	file := filepath.Join(dir, view+".dot")
	unfollow, err := KeepCurrent(c.Ctx, draw, watch, file, view, func(err error) { s.Console.Say("", err.Error()) })
	if err != nil {
		_ = os.RemoveAll(dir)
		return repl.Result{}, err
	}

	// Run xdot in the background. If it fails before this command returns, that is the command's error; later, it is a warning.
	ctx, cancel := context.WithCancel(context.Background())
	v := viewer{close: cancel, done: make(chan struct{})}
	repl.StateOf[viewers](s)[view] = v
	failed := make(chan error)
	returned := make(chan struct{})
	defer close(returned)
	go func() { // closeViewers waits for it
		defer close(v.done)
		defer os.RemoveAll(dir)
		defer unfollow()
		if why := runXdot(ctx, program, file); why != "" {
			err := message.Errorf(message.Unsupported, "xdot failed: %s; %s", why, orFile)
			select {
			case failed <- err:
			case <-returned:
				s.Console.Say(format.Yellow, "warning: "+err.Error())
			}
		}
	}()

	grace := xdotGrace
	if !hasDisplay() {
		grace = xdotGraceWithoutDisplay
	}
	select {
	case err := <-failed:
		<-v.done
		return repl.Result{}, err
	case <-v.done:
	case <-c.Ctx.Done():
	case <-time.After(grace):
	}
	return r, nil
}

// runXdot runs xdot until it exits or ctx ends. It returns why xdot failed, or "" if it did not.
func runXdot(ctx context.Context, program, file string) string {
	runtime.LockOSThread() // the kernel kills xdot when this thread ends
	defer runtime.UnlockOSThread()

	var stderr lastLine
	cmd := exec.CommandContext(ctx, program, file, "--geometry", "1200x800") // in the default window, labels are too small to read
	cmd.SysProcAttr = platform.ChildAttr()
	cmd.Stderr = &stderr
	cmd.WaitDelay = xdotGrace

	err := cmd.Run()
	switch {
	case err == nil || ctx.Err() != nil:
		return ""
	case !hasDisplay():
		return "there is no graphical display (DISPLAY is not set; over ssh, use `ssh -X`)"
	case stderr.String() != "":
		return stderr.String()
	}
	return err.Error()
}

// lastLine is a writer that remembers the end of its input. String returns the last line of that.
type lastLine struct{ tail []byte }

func (l *lastLine) Write(p []byte) (int, error) {
	const maxTail = 300
	l.tail = append(l.tail, p...)
	l.tail = l.tail[max(0, len(l.tail)-maxTail):]
	return len(p), nil
}

func (l *lastLine) String() string {
	text := strings.TrimSpace(string(l.tail))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

func hasDisplay() bool {
	return runtime.GOOS == "darwin" || os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != ""
}

// installXdot returns the commands that install xdot on this operating system.
func installXdot() string {
	if runtime.GOOS == "darwin" {
		return "`brew install xdot`"
	}
	return "`sudo apt install xdot` (Debian, Ubuntu; recent releases also need " + graphviz.Package + ") or `sudo dnf install python-xdot` (Fedora)"
}

// closeViewers closes the xdot windows of a shell that ends.
func closeViewers(s *repl.Shell) {
	for _, v := range repl.StateOf[viewers](s) {
		v.close()
		<-v.done
	}
}
