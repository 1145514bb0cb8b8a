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

// compiled is a module that can be instantiated, any number of times at once. It has an engine of its
// own, so that closing it gives back all that it ever cost.
type compiled struct {
	runtime   wazero.Runtime
	module    wazero.CompiledModule
	entry     []string // functions to call, in order
	hasMemory bool     // it has one
	cost      int      // bytes that it is counted with in the cache
}

// compile judges a module and makes machine code of it. It cannot be stopped, so it takes no context;
// the bounds in rewrite.go keep it short.
func compile(module []byte, config wazero.RuntimeConfig, limit uint64) (_ *compiled, err error) {
	ready, err := prepare(module, limit)
	if err != nil {
		return nil, err
	}
	ctx := context.Background()
	c := &compiled{hasMemory: ready.hasMemory, cost: len(ready.code) * costFactor}
	defer func() {
		if r := recover(); r != nil { // an engine's defect must not end the node
			err = invalidModule("the WebAssembly runtime panicked: %v", r)
		}
		if err != nil && c.runtime != nil {
			c.close()
		}
	}()
	if ready.interpret {
		config = wazero.NewRuntimeConfigInterpreter()
	}
	c.runtime = wazero.NewRuntimeWithConfig(ctx, config.WithDebugInfoEnabled(false))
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

// checkImports compares what the module wants with what there is.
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
			return invalidModule("it imports the unknown function %s.%s; only functions of %s and %s are available", message.Quote(module), message.Quote(name), hostModule, wasi_snapshot_preview1.ModuleName)
		}
		if want, is := signature(f), signature(provided); want != is {
			return invalidModule("it imports %s.%s with the signature %s, but the actual signature is %s", module, name, want, is)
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

// findEntry decides how the module is started: run, after _initialize if there is one, or _start.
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

// run instantiates the module for one task, calls it, and leaves nothing of it behind.
func (c *compiled) run(ctx context.Context, t *task, limit uint64) (result []byte, err error) {
	mem := &memory{ctx: ctx, limit: limit}
	defer mem.release()
	state := &callState{task: t}
	out, stderr := &stdout{cancel: t.cancel}, &tailBuffer{}
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the WebAssembly runtime panicked: %v", r)
		}
		if err != nil {
			err = explainFailure(ctx, err, state, mem, stderr)
		}
	}()
	ctx = experimental.WithMemoryAllocator(context.WithValue(ctx, callKey{}, state), mem)
	// No files, environment, sockets, and neither real time nor real dice: the engine's own clock and
	// random numbers are the same in each run.
	args := t.request.Args
	if len(args) == 0 {
		args = []byte("{}") // programs decode JSON before anything else, and nothing is none
	}
	config := wazero.NewModuleConfig().WithName("").WithStartFunctions().WithArgs(t.request.Job).
		WithStdin(bytes.NewReader(args)).WithStdout(out).WithStderr(stderr)
	m, err := c.runtime.InstantiateModule(ctx, c.module, config)
	if err == nil {
		defer func() { _ = m.Close(context.Background()) }()
	}
	for i := 0; err == nil && i < len(c.entry); i++ {
		_, err = m.ExportedFunction(c.entry[i]).Call(ctx)
	}
	var exit *sys.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 0 {
		err = nil
	}
	if err == nil {
		err = context.Cause(ctx) // it was told to stop, and ended by itself before it noticed
	}
	if err != nil {
		return nil, err
	}
	if state.hasResult {
		return state.result, nil
	}
	return out.Bytes(), nil
}

// failure says why a module failed, as far as it can be known.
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
	text = truncate(text, message.MaxText/2)
	if output := stderr.String(message.MaxText - len(text) - 256); output != "" {
		text += "\nstandard error: " + output
	}
	return message.Errorf(message.JobFailed, "%s", text)
}

// trap is the engine's error without its own words and without the stack of Go.
func trapText(err error) string {
	s, _, _ := strings.Cut(err.Error(), "\n\nGo runtime stack trace:")
	s = strings.TrimPrefix(s, "wasm error: ")
	s = strings.ReplaceAll(s, " (recovered by wazero)", "")
	s = strings.ReplaceAll(s, "wasm stack trace:", "in:")
	return "WebAssembly trap: " + truncate(s, 1024)
}
