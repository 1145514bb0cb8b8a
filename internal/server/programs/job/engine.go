package job

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"dmalloc/message"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"
)

// This file drives wazero, the WebAssembly engine. compile turns an untrusted module into native code once, and run creates a
// new instance of it for each job. limit is always a job's memory limit in bytes. WASI is the standard system interface of
// WebAssembly.

// compiled is a module that can have any number of concurrent instances. It has its own wazero runtime, so that closing it frees
// everything that it allocated.
type compiled struct {
	runtime   wazero.Runtime
	module    wazero.CompiledModule
	entry     []string // functions to call, in order
	hasMemory bool     // the module defines a memory
	cost      int      // estimated bytes of memory, for the cache's limit
}

// compile validates and compiles a module. It takes no context, because compilation cannot be canceled. The limits in rewrite.go
// keep it short.
func compile(module []byte, config wazero.RuntimeConfig, limit uint64) (_ *compiled, err error) {
	ready, err := prepare(module, limit)
	if err != nil {
		return nil, err
	}

	ctx := context.Background()
	c := &compiled{hasMemory: ready.hasMemory, cost: len(ready.code) * costFactor}
	defer func() {
		if r := recover(); r != nil { // a bug in the engine must not crash the node
			err = invalidModule("the WebAssembly runtime panicked: %v", r)
		}
		if err != nil && c.runtime != nil {
			c.close()
		}
	}()

	if ready.interpret { // prepare has found that compiling would take too long
		config = wazero.NewRuntimeConfigInterpreter()
	}
	c.runtime = wazero.NewRuntimeWithConfig(ctx, config.WithDebugInfoEnabled(false))
	// Provide the two modules that a job may import from: dmalloc's functions, and WASI.
	if err := buildHost(ctx, c.runtime); err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "module dmalloc", Err: err}
	}
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, c.runtime); err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "WASI", Err: err}
	}

	if c.module, err = c.runtime.CompileModule(ctx, ready.code); err != nil {
		return nil, invalidModule("%s", truncate(err.Error(), 1024))
	}
	if err := c.checkImports(); err != nil {
		return nil, err
	}
	if err := c.findEntry(); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *compiled) close() { _ = c.runtime.Close(context.Background()) }

// checkImports verifies that every imported function exists and has the expected signature.
func (c *compiled) checkImports() error {
	if len(c.module.ImportedFunctions()) > 0 && !c.hasMemory {
		return invalidModule("it imports functions but defines no memory, which they require")
	}
	for _, f := range c.module.ImportedFunctions() {
		module, name, _ := f.Import()
		var have map[string]api.FunctionDefinition
		if m := c.runtime.Module(module); m != nil {
			have = m.ExportedFunctionDefinitions()
		}
		provided, ok := have[name]
		if !ok {
			return invalidModule("it imports the unknown function %s.%s; only functions of %s and %s are available",
				message.Quote(module), message.Quote(name), hostModule, wasi_snapshot_preview1.ModuleName)
		}
		if wanted, actual := signature(f), signature(provided); wanted != actual {
			return invalidModule("it imports %s.%s with the signature %s, but the actual signature is %s", module, name, wanted, actual)
		}
	}
	return nil
}

func signature(f api.FunctionDefinition) string {
	words := func(types []api.ValueType) string {
		var names []string
		for _, t := range types {
			names = append(names, api.ValueTypeName(t))
		}
		return "(" + strings.Join(names, ", ") + ")"
	}
	return words(f.ParamTypes()) + " -> " + words(f.ResultTypes())
}

// findEntry chooses the entry points: run, preceded by _initialize if that exists, or else _start.
func (c *compiled) findEntry() error {
	exports := c.module.ExportedFunctions()
	switch {
	case exports["run"] != nil && exports["_initialize"] != nil:
		c.entry = []string{"_initialize", "run"}
	case exports["run"] != nil:
		c.entry = []string{"run"}
	case exports["_start"] != nil:
		c.entry = []string{"_start"}
	default:
		return invalidModule("it must export a function named run or _start")
	}

	for _, name := range c.entry {
		if f := exports[name]; len(f.ParamTypes())+len(f.ResultTypes()) > 0 {
			return invalidModule("function %s has the signature %s, but must have no parameters and no results", name, signature(f))
		}
	}
	return nil
}

// run instantiates the module for one task, calls its entry points, and frees the instance.
func (c *compiled) run(ctx context.Context, t *task, limit uint64) (result []byte, err error) {
	mem := &memory{ctx: ctx, limit: limit}
	defer mem.release()
	state := &callState{task: t}
	out := &stdout{cancel: t.cancel} // cancels the job if the output grows too large
	stderr := &tailBuffer{}
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the WebAssembly runtime panicked: %v", r)
		}
		if err != nil {
			err = explainFailure(ctx, err, state, mem, stderr)
		}
	}()

	ctx = context.WithValue(ctx, callKey{}, state) // for the host functions
	ctx = experimental.WithMemoryAllocator(ctx, mem)

	// The module gets no files, environment or sockets. The engine's default clock and random numbers are fake, and the same in
	// every run (JOB1).
	args := t.request.Args
	if len(args) == 0 {
		args = []byte("{}") // programs start by decoding their input, and empty input is not valid JSON
	}
	config := wazero.NewModuleConfig().
		WithName("").         // an anonymous instance, so that several can exist at once
		WithStartFunctions(). // none, because the entry points are called below
		WithArgs(t.request.Job).
		WithStdin(bytes.NewReader(args)).
		WithStdout(out).
		WithStderr(stderr)

	m, err := c.runtime.InstantiateModule(ctx, c.module, config)
	if err == nil {
		defer func() { _ = m.Close(context.Background()) }()
	}
	for i := 0; err == nil && i < len(c.entry); i++ {
		_, err = m.ExportedFunction(c.entry[i]).Call(ctx)
	}

	if exit, ok := errors.AsType[*sys.ExitError](err); ok && exit.ExitCode() == 0 { // a WASI program may end by calling exit(0)
		err = nil
	}
	if err == nil {
		err = context.Cause(ctx) // the job may have been canceled, and have finished before it noticed
	}
	if err != nil {
		return nil, err
	}
	if state.hasResult { // the module has called result, which takes precedence over standard output
		return state.result, nil
	}
	return out.Bytes(), nil
}

// explainFailure converts the engine's error into the job's error, with whatever is known about the cause.
func explainFailure(ctx context.Context, err error, state *callState, mem *memory, stderr *tailBuffer) error {
	cause := context.Cause(ctx)
	var exit *sys.ExitError
	var text string
	switch {
	case errors.Is(err, errResultTooLarge):
		return resultTooLarge()
	case cause != nil:
		return cause
	case errors.As(err, &exit):
		text = fmt.Sprintf("exited with status %d", exit.ExitCode())
	default:
		text = trapText(err)
	}

	if mem.denied {
		text += fmt.Sprintf("\nthe job tried to exceed its memory limit of %s", message.SizeText(mem.limit))
	}
	if state.lastErr != nil {
		text += "\nlast failed host call: " + truncate(state.lastErr.Error(), 512)
	}
	// The error's text is limited to MaxText. Give the explanation up to half, and standard error the rest, less a margin for
	// prefixes.
	text = truncate(text, message.MaxText/2)
	if output := stderr.String(message.MaxText - len(text) - 256); output != "" {
		text += "\nstandard error: " + output
	}
	return message.Errorf(message.JobFailed, "%s", text)
}

// trapText formats a trap without wazero's boilerplate and without the Go stack trace.
func trapText(err error) string {
	s, _, _ := strings.Cut(err.Error(), "\n\nGo runtime stack trace:")
	s = strings.TrimPrefix(s, "wasm error: ")
	s = strings.ReplaceAll(s, " (recovered by wazero)", "")
	s = strings.ReplaceAll(s, "wasm stack trace:", "in:")
	return "WebAssembly trap: " + truncate(s, 1024)
}
