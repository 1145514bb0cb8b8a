package probe

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// Verb is the operation that a Command requests.
type Verb string

const (
	open Verb = "open" // maps the allocation at Address; Start sends it first

	// Operations on the word at Address. Result.Value is the word's previous value.
	Load           Verb = "load"
	Swap           Verb = "store" // stores Arg
	Add            Verb = "add"   // adds Arg
	CompareAndSwap Verb = "swap"  // stores Arg if the word equals Old

	// Operations on the first word of each page. Reads fail unless they find Arg.
	Fill    Verb = "fill"    // stores Arg
	Scan    Verb = "scan"    // reads in order
	Skip    Verb = "skip"    // reads in random order, and times each read
	Touch   Verb = "touch"   // reads from eight goroutines on one processor
	Acquire Verb = "acquire" // like Touch, but calls mem.Region.Acquire on each page before reading it

	// Operations that repeat for Length. Result.Value is the number of repetitions.
	Spin      Verb = "spin"       // loads from the first page
	SpinLocal Verb = "spin local" // like Spin, but on ordinary shared memory, as a baseline
	Count     Verb = "count"      // adds 1 on random pages

	// Baselines that do not use shared memory.
	Listen Verb = "listen" // answers one connection's requests with a page each. Value is its port on loopback
	Trips  Verb = "trips"  // sends one request per page of the memory to port Arg, and times each
)

// Command is a command for a probe.
type Command struct {
	Verb     Verb
	Address  message.Addr
	Arg, Old uint64
	Length   time.Duration
}

// Result is the outcome of a Command.
type Result struct {
	Value    uint64
	Took     time.Duration // the whole command
	P50, P99 time.Duration // of the individual operations of Skip and Trips
	Failure  string        // text of the error, if the command failed
	Lost     bool          // the command caused a SIGBUS (PROBE2)
}

// Probe is a handle to a probe process. It is not safe for concurrent use.
type Probe struct {
	cmd      *exec.Cmd
	commands *json.Encoder
	results  chan Result // capacity 1; closed when the process has exited
	busy     bool        // a command was sent, and its result has not been received
}

// Start starts a probe process, which maps the allocation at address a through a node. That node must run on this machine.
func Start(ctx context.Context, cluster string, node message.NodeID, a message.Addr) (*Probe, error) {
	socket, err := ctlsock.Find(cluster, node) // the socket through which programs attach to the node
	if err != nil {
		return nil, err
	}

	cmd := ctlsock.Self("probe") // runs this executable, which then calls Serve
	cmd.Env = append(os.Environ(), ctlsock.SocketEnv+"="+socket)
	cmd.Stderr = nil
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p := &Probe{cmd: cmd, commands: json.NewEncoder(in), results: make(chan Result, 1)}
	go func() { // ends with the process
		defer close(p.results)
		decoder := json.NewDecoder(out)
		var r Result
		for decoder.Decode(&r) == nil {
			p.results <- r
		}
	}()

	if _, err := p.Do(ctx, Command{Verb: open, Address: a}); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Do runs a command. The error message.Busy means that the command was not sent, because the previous one is still running (PROBE1).
func (p *Probe) Do(ctx context.Context, o Command) (Result, error) {
	if p.busy {
		_, _ = p.await(ctx) // discards the result of the abandoned command
		if p.busy {
			return Result{}, message.Errorf(message.Busy, "the program is still waiting for a page")
		}
	}

	_ = p.commands.Encode(o) // await notices a process that has ended
	p.busy = true
	return p.await(ctx)
}

// await waits for the result of the running command. If ctx ends first, the probe stays busy.
func (p *Probe) await(ctx context.Context) (Result, error) {
	select {
	case <-ctx.Done():
		return Result{}, ctx.Err()
	case r, alive := <-p.results:
		p.busy = false
		switch {
		case !alive:
			return r, message.Errorf(message.Internal, "a program using shared memory exited unexpectedly")
		case r.Lost:
			return r, message.Errorf(message.Lost, "a program using shared memory received SIGBUS")
		case r.Failure != "":
			return r, errors.New(r.Failure)
		}
		return r, nil
	}
}

// Close kills the process. It is idempotent.
func (p *Probe) Close() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}
