package job

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dmalloc/message"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// hostModule is the import name of the host functions, through which modules access their data.
const hostModule = "dmalloc"

// callState is the state of the host functions for one running module. All instances share the same functions, so the state is
// passed in the context.
type callState struct {
	*task
	// buf is the read buffer. Data reads into it rather than into the module's memory, which is unmapped when the job ends. For
	// the same reason, task.writeAt passes Data a copy.
	buf       []byte
	result    []byte // the argument of the last call of result
	hasResult bool
	lastErr   error // the last error that a host function returned as a code; explainFailure reports it if the job fails
}

type callKey struct{}

// hostFunction is a function that modules can import. Following wazero's convention, stack holds its arguments and its result.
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

// hostFunctions returns all functions of module dmalloc.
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

// buildHost registers the host functions with a runtime.
func buildHost(ctx context.Context, r wazero.Runtime) error {
	b := r.NewHostModuleBuilder(hostModule)
	for _, f := range hostFunctions() {
		run := f.run
		call := api.GoModuleFunc(func(ctx context.Context, m api.Module, stack []uint64) {
			state := ctx.Value(callKey{}).(*callState)
			run(state, ctx, m.Memory(), stack)
		})
		b.NewFunctionBuilder().WithGoModuleFunction(call, f.params, f.results).Export(f.name)
	}
	_, err := b.Instantiate(ctx)
	return err
}

// errorCode records err, and returns the value that reports it to the module: the negated error code.
func (c *callState) errorCode(err error) uint64 {
	c.lastErr = err
	return api.EncodeI64(-int64(message.CodeOf(err)))
}

// errorCode32 is errorCode for a function that returns an i32.
func (c *callState) errorCode32(err error) uint64 { return uint64(uint32(c.errorCode(err))) }

// addressIndex returns the first argument, which is an index into the job's addresses.
func (c *callState) addressIndex(stack []uint64) (int, error) {
	i := api.DecodeU32(stack[0])
	if uint64(i) >= uint64(len(c.request.Addresses)) {
		return 0, message.Errorf(message.OutOfBounds, "address index %d is out of range: the job has %d addresses, numbered from 0", int32(i), len(c.request.Addresses))
	}
	return int(i), nil
}

// checkOffset rejects offsets that are negative as an i64, so that adding a length cannot overflow.
func checkOffset(offset uint64) error {
	if int64(offset) < 0 {
		return message.Errorf(message.OutOfBounds, "offset %d is negative", int64(offset))
	}
	return nil
}

// guestSlice returns a range of the module's memory. If the range is out of bounds, it panics, which ends the module just as an
// out-of-bounds load would.
func guestSlice(mem api.Memory, label string, ptr, n uint64) []byte {
	p, n32 := uint32(ptr), uint32(n)
	if n32 == 0 {
		return nil
	}
	b, ok := mem.Read(p, n32)
	if !ok {
		panic(fmt.Errorf("the buffer passed to %s (%d bytes at %d) is outside the module's %d bytes of memory", label, n32, p, mem.Size()))
	}
	return b
}

// kind implements kind(i): 0 for a register, and 1 for a heap address.
func (c *callState) kind(_ context.Context, _ api.Memory, stack []uint64) {
	i, err := c.addressIndex(stack)
	switch {
	case err != nil:
		stack[0] = c.errorCode32(err)
	case c.request.Addresses[i].Heap:
		stack[0] = 1
	default:
		stack[0] = 0
	}
}

// address implements address(i).
func (c *callState) address(_ context.Context, _ api.Memory, stack []uint64) {
	i, err := c.addressIndex(stack)
	if err != nil {
		stack[0] = c.errorCode(err)
		return
	}
	stack[0] = c.request.Addresses[i].Number
}

// sizeOf implements size(i). It returns -1 if there is no data at the address.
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

// readInto implements read(i, offset, ptr, len).
func (c *callState) readInto(ctx context.Context, mem api.Memory, stack []uint64) {
	to := guestSlice(mem, "read", stack[2], stack[3])
	i, err := c.addressIndex(stack)
	if err == nil {
		err = checkOffset(stack[1])
	}

	// Only a single call of Data returns one state, so the buffer is as large as the module's.
	got := 0
	if err == nil && len(to) > 0 {
		c.buf = slices.Grow(c.buf[:0], len(to))[:len(to)]
		got, err = c.readAt(ctx, i, c.buf, stack[1])
		copy(to, c.buf[:got])
	}
	if err != nil {
		stack[0] = c.errorCode32(err)
		return
	}
	stack[0] = uint64(got)
}

// writeFrom implements write(i, offset, ptr, len).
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
		stack[0] = c.errorCode32(err)
		return
	}
	stack[0] = uint64(len(from))
}

// argsRead implements args_read(ptr).
func (c *callState) argsRead(_ context.Context, mem api.Memory, stack []uint64) {
	args := c.request.Args
	to := guestSlice(mem, "args_read", stack[0], uint64(len(args)))
	stack[0] = uint64(copy(to, args))
}

// setResult implements result(ptr, len). It copies the module's result, or ends the job if that is too large. If the module calls
// it several times, the last call wins.
func (c *callState) setResult(_ context.Context, mem api.Memory, stack []uint64) {
	if uint32(stack[1]) > message.MaxJobResult {
		panic(errResultTooLarge)
	}
	c.result = append(c.result[:0], guestSlice(mem, "result", stack[0], stack[1])...)
	c.hasResult = true
}

var errResultTooLarge = errors.New("result too large")
