package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

const endLimit = 30 * time.Second // time allowed to a client process in addition to its measurement

// Programs are the paths of the executables that a benchmark runs.
type Programs struct {
	Self    string // dmalloc-bench; each measurement runs in a new process of it
	Dmalloc string // the program that is measured
}

// FindPrograms returns this executable, and the dmalloc in the same directory or else in PATH.
func FindPrograms() (p Programs, err error) {
	p.Self, err = os.Executable()
	if err != nil {
		return p, err
	}

	beside := filepath.Join(filepath.Dir(p.Self), "dmalloc")
	for _, name := range []string{beside, "dmalloc"} {
		if p.Dmalloc, err = exec.LookPath(name); err == nil {
			return p, nil
		}
	}
	return p, fmt.Errorf("cannot find the dmalloc to measure: it is neither at %s nor in PATH; build it with `go build -o %[1]s ./cmd/dmalloc`", beside)
}

// Version returns the version of the dmalloc that is measured.
func (p Programs) Version(ctx context.Context) (string, error) {
	out, err := p.dmalloc(ctx, "", "--version")
	return strings.TrimSpace(strings.TrimPrefix(string(out), "dmalloc version ")), err
}

// client runs one measurement in a child process.
func (p Programs) client(ctx context.Context, o peer.Order) (r peer.Result, err error) {
	if o.Length > 0 { // a file transfer has no length, and gets no time limit here
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*(o.Warmup+o.Length)+endLimit)
		defer cancel()
	}

	cmd := peer.Command(ctx, p.Self, "client")
	cmd.Stdin = bytes.NewReader(message.JSON(o))
	out, err := peer.Output(ctx, cmd, "")
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(out, &r); err != nil {
		return r, fmt.Errorf("unexpected output from the client of %s: %q: %w", o.Peer, out, err)
	}
	return r, nil
}

// dmalloc runs that program and returns its standard output. An error includes the end of its standard error.
func (p Programs) dmalloc(ctx context.Context, dir string, args ...string) ([]byte, error) {
	return peer.Output(ctx, peer.Command(ctx, append([]string{p.Dmalloc}, args...)...), dir)
}

// Serve runs one measurement and writes its result to out. It is the child side of Programs.client.
func Serve(ctx context.Context, o peer.Order, out io.Writer) error {
	owner.LogTo(slog.New(slog.DiscardHandler)) // silences Dragonboat
	do := peer.Do
	if o.Work == compare.Inside { // leased reads from a node in this process
		do = readLeased
	} else if o.Peer != peer.RawInside {
		// Keep the client from competing with the servers for every CPU. Inside and RawInside run their servers in this process.
		runtime.GOMAXPROCS(1)
	}

	r, err := do(ctx, o)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(r)
}

// ServeRaw runs a replica of raw Dragonboat until ctx ends.
func ServeRaw(ctx context.Context, cfg raw.ServerConfig) error {
	owner.LogTo(slog.New(slog.DiscardHandler))           // silences Dragonboat
	runtime.GOMAXPROCS(max(2, min(4, runtime.NumCPU()))) // as on a node
	return raw.Serve(ctx, cfg)
}

// readLeased measures reads of leased pages from a node embedded in this process.
func readLeased(ctx context.Context, o peer.Order) (peer.Result, error) {
	heap, end, err := running.StartEmbeddedNode(ctx, o.Dir)
	if err != nil {
		return peer.Result{}, err
	}
	defer end()

	row, err := rig.ReadLeased(ctx, heap, o.Work, o.Size, o.Warmup, o.Length)
	return peer.ResultOf(row, ""), err
}
