package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"dmalloc/message"

	"github.com/tetratelabs/wazero"
)

const (
	DefaultJobs   = 4
	DefaultQueue  = 64
	DefaultMemory = 64 << 20
	DefaultTime   = 5 * time.Second
	MaxMemory     = 1 << 30
	MaxTime       = 30 * time.Second
)

// Config limits the resources that jobs may use on a node.
type Config struct {
	Jobs   int           // concurrent jobs; 0 means DefaultJobs
	Queue  int           // waiting jobs, beyond which Run returns Busy; 0 means DefaultQueue
	Memory uint64        // bytes of a module's linear memory; 0 means DefaultMemory, at most MaxMemory
	Time   time.Duration // run time of a job; 0 means DefaultTime, at most MaxTime
	Log    *slog.Logger  // nil discards the log

	interpret bool // always use the interpreter; for benchmarks
}

// WithDefaults returns a copy with defaults filled in and the values capped at their maximums.
func (c Config) WithDefaults() Config {
	if c.Jobs <= 0 {
		c.Jobs = DefaultJobs
	}
	if c.Queue <= 0 {
		c.Queue = DefaultQueue
	}
	c.Memory = cmp.Or(c.Memory, DefaultMemory)
	if c.Time <= 0 {
		c.Time = DefaultTime
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.Memory = min(c.Memory, MaxMemory) / wasmPage * wasmPage // rounded down to whole pages
	c.Time = min(c.Time, MaxTime)
	return c
}

// Module fetches a module, and returns its SHA-256 in hexadecimal and its bytes.
type Module = func(ctx context.Context) (sha256 string, bytes []byte, err error)

// Runner runs the jobs of one node. It is safe for concurrent use.
type Runner struct {
	config  Config
	slots   chan struct{} // semaphore with one element per running job
	modules *cache
	ctx     context.Context // canceled by Close
	stop    context.CancelFunc

	mu      sync.Mutex
	waiting int
	closed  bool
	jobs    sync.WaitGroup // running and waiting jobs
}

// New returns a Runner. It creates no engine until the first module runs.
func New(c Config) *Runner {
	c = c.WithDefaults()
	engine := wazero.NewRuntimeConfig() // the compiler, if it supports this machine
	if c.interpret {
		engine = wazero.NewRuntimeConfigInterpreter()
	}
	r := &Runner{config: c, slots: make(chan struct{}, c.Jobs), modules: newCache(engine, c.Memory, c.Jobs)}
	r.ctx, r.stop = context.WithCancel(context.Background())
	return r
}

// Running returns the number of running jobs.
func (r *Runner) Running() int { return len(r.slots) }

// Close cancels all jobs, waits for them, and frees the compiled modules.
func (r *Runner) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.stop()
	r.jobs.Wait()
	r.modules.close()
}

func stoppingError() error {
	return message.Errorf(message.Unavailable, "the node is stopping; use another node")
}

// Run waits for a free slot, runs a job, and returns its result as JSON. It also returns the bytes read from each address, even
// if the job fails. If module is nil, it runs the built-in that the request names.
func (r *Runner) Run(
	ctx context.Context,
	q message.JobRequest,
	module Module,
	data Data,
) (result json.RawMessage, read Bytes, err error) {
	read = make(Bytes, len(q.Addresses))
	if err := checkRequest(q); err != nil {
		return nil, read, err
	}
	if err := r.enter(ctx); err != nil {
		return nil, read, callerError(q.Job, err)
	}
	defer r.leave()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopWatching := context.AfterFunc(r.ctx, func() { cancel(stoppingError()) })
	defer stopWatching()

	t := &task{request: q, data: data, read: read, cancel: cancel}
	start := time.Now()
	out, err := r.do(ctx, t, module)
	if err == nil {
		result, err = asResult(out)
	}
	r.config.Log.Debug(
		"job ended",
		"job",
		q.Job,
		"addresses",
		len(q.Addresses),
		"read",
		read.Sum(),
		"took",
		time.Since(start),
		"error",
		err,
	)
	return result, read, callerError(q.Job, err)
}

// do finds the job's code and runs it. Fetching and compiling a module are the node's overhead, so they do not count toward the
// job's time limit. Only the caller's context bounds them.
func (r *Runner) do(ctx context.Context, t *task, module Module) ([]byte, error) {
	run := func(ctx context.Context) ([]byte, error) { return runBuiltin(ctx, t) }
	if module != nil {
		hash, bytes, err := module(ctx)
		if err != nil {
			return nil, err
		}
		m, release, err := r.modules.get(ctx, hash, bytes)
		if err != nil {
			return nil, err
		}
		defer release()
		run = func(ctx context.Context) ([]byte, error) { return m.run(ctx, t, r.config.Memory) }
	}

	ctx, cancel := context.WithTimeoutCause(ctx, r.config.Time,
		message.Errorf(message.JobFailed, "exceeded the time limit of %v; give the job fewer addresses or less work", r.config.Time))
	defer cancel()
	out, err := run(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		// Report why the context has ended, whatever error the job returned. t.outage takes precedence: it is set if the time ran
		// out while the job's data was unavailable.
		return nil, cmp.Or(t.outage, cause)
	}
	return out, err
}

// enter acquires a slot, and waits in the queue if none is free.
func (r *Runner) enter(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return stoppingError()
	}
	select {
	case r.slots <- struct{}{}:
		r.jobs.Add(1)
		r.mu.Unlock()
		return nil
	default:
	}
	if r.waiting >= r.config.Queue {
		defer r.mu.Unlock()
		return message.Errorf(message.Busy, "the job queue is full (%d running, %d waiting); try again, or use another node", r.config.Jobs, r.waiting)
	}

	r.waiting++
	r.jobs.Add(1)
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		r.waiting--
		r.mu.Unlock()
	}()

	select {
	case r.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		r.jobs.Done()
		return context.Cause(ctx)
	case <-r.ctx.Done():
		r.jobs.Done()
		return stoppingError()
	}
}

// leave releases the slot that enter has acquired.
func (r *Runner) leave() {
	<-r.slots
	r.jobs.Done()
}

// checkRequest validates a request before it takes a slot.
func checkRequest(q message.JobRequest) error {
	switch {
	case len(q.Addresses) > message.MaxJobAddresses:
		return message.Errorf(message.InvalidArgument, "a job accepts at most %d addresses, but got %d; split it into several jobs", message.MaxJobAddresses, len(q.Addresses))
	case len(q.Args) > message.MaxJobArgs:
		return message.Errorf(message.InvalidArgument, "a job accepts at most %s of arguments, but got %s; put the rest in a register",
			message.SizeText(message.MaxJobArgs), message.SizeText(uint64(len(q.Args))))
	case len(q.Args) > 0 && !json.Valid(q.Args):
		return message.Errorf(message.InvalidArgument, "the arguments of job %s are not valid JSON", message.Quote(q.Job))
	}
	return nil
}

// callerError prepares an error for the caller: it adds the job's name and an error code, and limits the length.
func callerError(job string, err error) error {
	if err == nil {
		return nil
	}

	op := "job " + truncate(job, message.MaxJobName)
	code := message.JobFailed
	text := err.Error()
	var e *message.Error
	switch {
	case errors.As(err, &e):
		code = e.Code
	case errors.Is(err, context.DeadlineExceeded):
		code, text = message.Timeout, "the caller's timeout expired"
	case errors.Is(err, context.Canceled):
		code, text = message.Canceled, "canceled by the caller"
	}
	// 8 bytes are for the separator and the ellipsis.
	return &message.Error{Op: op, Code: code, Text: truncate(text, message.MaxText-len(op)-8), Err: nil}
}

// Check validates a module when it is added. The module must parse and compile, export an entry point, import only existing
// functions, and start with at most DefaultMemory of memory.
func Check(module []byte) error {
	// The interpreter validates by the same rules as the compiler, in a fraction of the time and memory.
	c, err := compile(module, wazero.NewRuntimeConfigInterpreter(), DefaultMemory)
	if err != nil {
		return err
	}
	c.close()
	return nil
}
