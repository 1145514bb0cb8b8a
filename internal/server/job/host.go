package job

import (
	"context"
	"errors"
	"fmt"

	"dmalloc/message"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// hostModule is the name of the module that modules import to reach their data.
const hostModule = "dmalloc"

// call is a running module's side of its task. It travels in the context that the engine hands to the
// functions below, since one set of them serves all instances.
type callState struct {
	*task
	buf       []byte // of reads, Go's own: Data never sees the module's memory
	result    []byte // what result was last given
	hasResult bool
	lastErr   error // the last refusal that a function returned as a number
}

type callKey struct{}

// function is one that modules can import. Arguments and result are in stack, as the engine has it.
type hostFunction struct {
	name    string
	params  []api.ValueType
	results []api.ValueType
	run     func(c *callState, ctx context.Context, mem api.Memory, stack []uint64)
}

const (
	i32 = api.ValueTypeI32
	i64 = api.ValueTypeI64
)

// functions is what module dmalloc has. What is not here cannot be done.
func hostFunctions() []hostFunction {
	return []hostFunction{
		{"addresses", nil, []api.ValueType{i32}, func(c *callState, _ context.Context, _ api.Memory, stack []uint64) {
			stack[0] = uint64(len(c.request.Addresses))
		}},
		{"kind", []api.ValueType{i32}, []api.ValueType{i32}, (*callState).kind},
		{"address", []api.ValueType{i32}, []api.ValueType{i64}, (*callState).address},
		{"size", []api.ValueType{i32}, []api.ValueType{i64}, (*callState).sizeOf},
		{"read", []api.ValueType{i32, i64, i32, i32}, []api.ValueType{i32}, (*callState).readInto},
		{"write", []api.ValueType{i32, i64, i32, i32}, []api.ValueType{i32}, (*callState).writeFrom},
		{"args_size", nil, []api.ValueType{i32}, func(c *callState, _ context.Context, _ api.Memory, stack []uint64) {
			stack[0] = uint64(len(c.request.Args))
		}},
		{"args_read", []api.ValueType{i32}, []api.ValueType{i32}, (*callState).argsRead},
		{"result", []api.ValueType{i32, i32}, nil, (*callState).setResult},
	}
}

// buildHost puts the functions into a runtime.
func buildHost(ctx context.Context, r wazero.Runtime) error {
	b := r.NewHostModuleBuilder(hostModule)
	for _, f := range hostFunctions() {
		run := f.run
		b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(func(ctx context.Context, m api.Module, stack []uint64) {
			run(ctx.Value(callKey{}).(*callState), ctx, m.Memory(), stack)
		}), f.params, f.results).Export(f.name)
	}
	_, err := b.Instantiate(ctx)
	return err
}

// refused is the number that a function returns for an error: its code, negative.
func (c *callState) errorCode(err error) uint64 {
	c.lastErr = err
	return api.EncodeI64(-int64(message.CodeOf(err)))
}

// position is the first argument: which of the addresses is meant.
func (c *callState) addressIndex(stack []uint64) (int, error) {
	i := api.DecodeU32(stack[0])
	if uint64(i) >= uint64(len(c.request.Addresses)) {
		return 0, message.Errorf(message.OutOfBounds, "address index %d is out of range: the job has %d addresses, numbered from 0", int32(i), len(c.request.Addresses))
	}
	return int(i), nil
}

// checkOffset refuses what is negative to a module, so that no sum of offset and length overflows.
func checkOffset(offset uint64) error {
	if int64(offset) < 0 {
		return message.Errorf(message.OutOfBounds, "offset %d is negative", int64(offset))
	}
	return nil
}

// view is a piece of the module's own memory. A module that names what it does not have is defect: it
// ends as it would if it had read there itself.
func guestSlice(mem api.Memory, what string, ptr, n uint64) []byte {
	p, n32 := uint32(ptr), uint32(n)
	if n32 == 0 {
		return nil
	}
	b, ok := mem.Read(p, n32)
	if !ok {
		panic(fmt.Errorf("the buffer passed to %s (%d bytes at %d) is outside the module's %d bytes of memory", what, n32, p, mem.Size()))
	}
	return b
}

func (c *callState) kind(_ context.Context, _ api.Memory, stack []uint64) {
	i, err := c.addressIndex(stack)
	switch {
	case err != nil:
		stack[0] = uint64(uint32(c.errorCode(err)))
	case c.request.Addresses[i].Heap:
		stack[0] = 1
	default:
		stack[0] = 0
	}
}

func (c *callState) address(_ context.Context, _ api.Memory, stack []uint64) {
	i, err := c.addressIndex(stack)
	if err != nil {
		stack[0] = c.errorCode(err)
		return
	}
	stack[0] = c.request.Addresses[i].Number
}

func (c *callState) sizeOf(ctx context.Context, _ api.Memory, stack []uint64) {
	i, err := c.addressIndex(stack)
	if err == nil {
		var n uint64
		if n, err = c.size(ctx, i); err == nil {
			stack[0] = n
			return
		}
	}
	stack[0] = c.errorCode(err)
	if code := message.CodeOf(err); code == message.NotWritten || code == message.NotAllocated {
		stack[0] = api.EncodeI64(-1)
	}
}

func (c *callState) readInto(ctx context.Context, mem api.Memory, stack []uint64) {
	to := guestSlice(mem, "read", stack[2], stack[3])
	i, err := c.addressIndex(stack)
	if err == nil {
		err = checkOffset(stack[1])
	}
	offset, got := stack[1], 0
	for err == nil && got < len(to) {
		if len(c.buf) < min(readSize, len(to)-got) {
			c.buf = make([]byte, min(readSize, max(len(to)-got, 4<<10)))
		}
		chunk := c.buf[:min(len(c.buf), len(to)-got)]
		var n int
		n, err = c.readAt(ctx, i, chunk, offset+uint64(got))
		got += copy(to[got:], chunk[:n])
		if n < len(chunk) {
			break
		}
	}
	if err != nil {
		stack[0] = uint64(uint32(c.errorCode(err)))
		return
	}
	stack[0] = uint64(got)
}

func (c *callState) writeFrom(ctx context.Context, mem api.Memory, stack []uint64) {
	from := guestSlice(mem, "write", stack[2], stack[3])
	i, err := c.addressIndex(stack)
	if err == nil {
		err = checkOffset(stack[1])
	}
	if err == nil {
		err = c.writeAt(ctx, i, from, stack[1])
	}
	if err != nil {
		stack[0] = uint64(uint32(c.errorCode(err)))
		return
	}
	stack[0] = uint64(len(from))
}

func (c *callState) argsRead(_ context.Context, mem api.Memory, stack []uint64) {
	args := c.request.Args
	stack[0] = uint64(copy(guestSlice(mem, "args_read", stack[0], uint64(len(args))), args))
}

// setResult keeps a copy; if a module calls it again, the last one counts.
func (c *callState) setResult(_ context.Context, mem api.Memory, stack []uint64) {
	if uint32(stack[1]) > message.MaxJobResult {
		panic(errResultTooLarge)
	}
	c.result = append(c.result[:0], guestSlice(mem, "result", stack[0], stack[1])...)
	c.hasResult = true
}

var errResultTooLarge = errors.New("result too large")
