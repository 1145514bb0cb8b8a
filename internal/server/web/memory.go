package web

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
)

// writeResult is the answer to a write. Index is the log index of its last piece; WriteBack says that some of it was
// only absorbed by the node that holds a lease.
type writeResult struct {
	Address   message.Addr `json:"address"`
	Size      uint64       `json:"size"`
	Index     uint64       `json:"index"`
	WriteBack bool         `json:"write_back,omitempty"`
}

// swapResult is the answer to compare-and-swap. The 64 bits are a string, for a JSON number holds only 53.
type swapResult struct {
	Address message.Addr `json:"address"`
	Swapped bool         `json:"swapped"`
	Current uint64       `json:"current,string"` // what stands there now, or what stood there if nothing was swapped
}

// addResult is the answer to fetch-add: what stood there before.
type addResult struct {
	Address message.Addr `json:"address"`
	Old     uint64       `json:"old,string"`
}

// Memory is the part of Heap that reads and changes bytes.
type Memory interface {
	ReadAt(ctx context.Context, p []byte, a message.Addr) error                  // all of p or an error
	Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) // does not keep p
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error)
}

var memoryCodes = []message.Code{message.NotAllocated, message.OutOfBounds, message.Leased, message.Lost}

func memoryRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/memory/{addr}", name: "read", scope: scopeFull, role: message.ReadOnly, about: "read bytes; each 1 MiB piece is linearizable. With a Range header, the response is 206 and contains only that range", ranged: true,
			query:  []param{{"size", "the number of bytes, such as 100, 4k or 1MiB (default: to the end of the allocation)"}},
			status: http.StatusOK, contentType: "application/octet-stream", codes: memoryCodes, handler: handleRaw((*call).read)},
		{method: "PUT", path: "/v1/memory/{addr}", name: "write", scope: scopeFull, role: message.ReadWrite, receipts: true, about: "write the request body; each 1 MiB piece is linearizable. A body larger than 1 MiB requires Content-Length. With Content-Range, the write starts at that offset from the address", keyed: true, ranged: true,
			rawBody: true, status: http.StatusOK, response: writeResult{}, codes: memoryCodes, handler: handleRaw((*call).write)},
		{method: "POST", path: "/v1/memory/{addr}/cas", name: "compareAndSwap", scope: scopeFull, role: message.ReadWrite, receipts: true, about: "compare and swap: set a 64-bit little-endian integer to new if it equals old. The address must be a multiple of 8", keyed: true,
			body: []field{{name: "old", kind: Word, required: true, about: "the expected current value"},
				{name: "new", kind: Word, required: true, about: "the value to write"}},
			status: http.StatusOK, codes: memoryCodes, checkWith: "GET /v1/memory/{addr}?size=8", handler: handle(decodeAtomic, compareAndSwap)},
		{method: "POST", path: "/v1/memory/{addr}/add", name: "fetchAdd", scope: scopeFull, role: message.ReadWrite, receipts: true, about: "atomically add to a 64-bit little-endian integer, wrapping around on overflow. The address must be a multiple of 8", keyed: true,
			body:   []field{{name: "delta", kind: Delta, required: true, about: "the number to add; it may be negative"}},
			status: http.StatusOK, codes: memoryCodes, checkWith: "GET /v1/memory/{addr}?size=8", handler: handle(decodeAtomic, fetchAdd)},
	}
}

// lookUp is what holds an address.
func (c *call) lookUp(a message.Addr) (message.Allocation, error) {
	ctx, cancel := c.context()
	defer cancel()
	return heapOf[Heap](c).Lookup(ctx, a)
}

func (c *call) read() error {
	a, err := c.resolveAddress(c.vars[0])
	if err != nil {
		return err
	}
	var size uint64
	given := c.query.Get("size")
	if given != "" {
		if size, err = message.ParseSize(given); err != nil {
			return err
		}
		if size == 0 {
			return message.Errorf(message.InvalidArgument, "cannot read 0 bytes at %s; the size must be at least 1 byte", a)
		}
	}
	requested := c.requestedRange()
	if given != "" && size <= message.MaxData && c.r.Method == http.MethodGet && requested == "" {
		switch err := c.readShort(a, size); message.CodeOf(err) {
		case message.OutOfBounds, message.NotAllocated: // what is there says more
		default:
			return err
		}
	}
	x, err := c.lookUp(a)
	if err != nil {
		return err
	}
	if given == "" {
		size = x.Size - uint64(a-x.Address)
	}
	if err := client.Fits(x, "read", a, size); err != nil {
		return err
	}
	if requested != "" {
		part, whole, err := parseRange(requested, size)
		if err != nil {
			c.w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
			return err
		}
		if !whole {
			return c.streamBytes(a+message.Addr(part.first), part.length, fmt.Sprintf("bytes %d-%d/%d", part.first, part.last(), size))
		}
	}
	if c.r.Method == http.MethodHead {
		c.setByteHeaders(size)
		c.w.WriteHeader(http.StatusOK)
		return nil
	}
	return c.streamBytes(a, size, "")
}

// readShort sends what one message brings, or what this node keeps under a lease, without asking first what is there.
func (c *call) readShort(a message.Addr, size uint64) error {
	if err := c.reserve(int(size)); err != nil {
		return err
	}
	p := make([]byte, size)
	if err := c.readPiece(p, a); err != nil {
		return err
	}
	c.setByteHeaders(size)
	_, err := c.w.Write(p)
	return err
}

func (c *call) setByteHeaders(size uint64) {
	c.w.Header().Set("Accept-Ranges", "bytes")
	c.w.Header().Set("Content-Type", "application/octet-stream")
	c.w.Header().Set("Content-Length", strconv.FormatUint(size, 10))
}

// streamBytes sends bytes piece by piece. The header waits for the first piece, which may still fail. A part of what was
// asked for has its Content-Range.
func (c *call) streamBytes(a message.Addr, size uint64, part string) error {
	n := int(min(size, message.MaxData))
	if err := c.reserve(n); err != nil {
		return err
	}
	for buffer := make([]byte, n); size > 0; {
		piece := buffer[:min(size, uint64(len(buffer)))]
		if err := c.readPiece(piece, a); err != nil {
			return err
		}
		if c.w.status == 0 {
			c.setByteHeaders(size)
			if part != "" {
				c.w.Header().Set("Content-Range", part)
				c.w.WriteHeader(http.StatusPartialContent)
			}
		}
		if _, err := c.w.Write(piece); err != nil {
			return err
		}
		a, size = a+message.Addr(len(piece)), size-uint64(len(piece))
	}
	return nil
}

func (c *call) readPiece(p []byte, a message.Addr) error {
	ctx, cancel := c.context()
	defer cancel()
	return heapOf[Heap](c).ReadAt(ctx, p, a)
}

// write takes a body of known length, or one that fits into a piece: otherwise what is too long would be found
// out only after its first pieces were written (WEB1).
func (c *call) write() error {
	length, limit := c.r.ContentLength, c.config().Limits.Body
	switch {
	case length == 0:
		return message.Errorf(message.InvalidArgument, "cannot write at %s: the request body is empty; send at least 1 byte", message.Quote(c.vars[0]))
	case length > limit:
		return tooLarge(limit)
	}
	a, x, err := c.writeTarget()
	if err != nil {
		return err
	}
	at, want, err := c.writeRange(x, a, length)
	if err != nil {
		return err
	}
	if length < 0 {
		return c.writeChunked(x, a, at, want)
	}
	return c.writeSized(a, at, uint64(length))
}

// writeTarget returns the address in the path and the allocation that the write must fit into. A repetition must reach the
// companies that remember the first attempt, even if the allocation has been freed since.
func (c *call) writeTarget() (a message.Addr, x message.Allocation, err error) {
	key, err := c.idempotencyKey()
	if err != nil {
		return 0, x, err
	}
	if key != "" {
		ranges := c.r.Header.Values("Content-Range")
		if a, err = message.ParseAddr(c.vars[0]); err == nil && len(ranges) == 0 && c.r.ContentLength <= message.MaxData {
			return a, message.Allocation{Address: a, Size: message.MaxData}, nil // one piece: its company checks that it fits
		}
		prefix, err := c.bodyPrefix()
		if err == nil {
			_, err = bind[Heap](c, "lookups", ranges, prefix)
		}
		if err != nil {
			return 0, x, err
		}
	}
	if a, err = c.resolveAddress(c.vars[0]); err != nil {
		return 0, x, err
	}
	ctx, cancel := c.context()
	defer cancel()
	x, err = c.lookups().PinAllocation(ctx, a)
	return a, x, err
}

// writeChunked writes a body that did not tell its length, if it fits into one piece and, where a Content-Range named
// one, has the length that it must have.
func (c *call) writeChunked(x message.Allocation, begin, a message.Addr, want int64) error {
	limit := min(c.config().Limits.Body, message.MaxData)
	b, err := c.receiveAll(c.upload(c.config().Limits.Body), limit)
	n := len(b)
	switch {
	case err != nil:
		return err
	case n == 0:
		return message.Errorf(message.InvalidArgument, "cannot write at %s: the request body is empty; send at least 1 byte", a)
	case int64(n) > limit:
		return &statusError{http.StatusLengthRequired, "length_required", "a body larger than " + message.SizeText(uint64(limit)) + " requires Content-Length, so that its size can be checked before writing; nothing was changed"}
	}
	if want >= 0 && int64(n) != want {
		return lengthMismatch(c.r.Header.Get("Content-Range"), uint64(want), uint64(n))
	}
	if err := client.Fits(x, "write", a, uint64(n)); err != nil {
		return err
	}
	w, err := c.writePiece(b, begin, a)
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, writeResult{a, uint64(n), w.Index, w.WriteBack})
}

// writeSized writes a body of the given length piece by piece.
func (c *call) writeSized(begin, a message.Addr, length uint64) error {
	body := c.upload(int64(length))
	var done uint64
	all := writeResult{Address: a, Size: length}
	var p []byte
	for done < length {
		n := int(min(message.MaxData, length-done))
		body.resume()
		var err error
		if p, err = c.receive(body, p, n); err == nil && len(p) < n {
			err = bodyError(io.ErrUnexpectedEOF)
		} else if err == nil && done+uint64(n) == length {
			err = body.verify()
		}
		if err == nil {
			var w client.Written
			w, err = c.writePiece(p, begin, a+message.Addr(done))
			all.Index, all.WriteBack = max(all.Index, w.Index), all.WriteBack || w.WriteBack
		}
		if err != nil {
			return c.partialWriteError(err, done, length)
		}
		done += uint64(len(p))
	}
	return c.writeJSON(http.StatusOK, all)
}

// partialWriteError says how much of a write stands when its rest failed.
func (c *call) partialWriteError(err error, done, length uint64) error {
	if done == 0 {
		return err
	}
	f := c.classify(err)
	return &statusError{f.status, f.code, fmt.Sprintf("only the first %s of %s were written: %s", message.SizeText(uint64(done)), message.SizeText(uint64(length)), f.text)}
}

// writePiece writes one piece. Under an Idempotency-Key each is a request of its own, named by how far it lies behind
// the address in the path, and by its bytes.
func (c *call) writePiece(p []byte, begin, a message.Addr) (client.Written, error) {
	var sum [sha256.Size]byte
	if key, _ := c.idempotencyKey(); key != "" {
		sum = sha256.Sum256(p)
	}
	heap, err := bind[Heap](c, uint64(a-begin), len(p), sum)
	if err != nil {
		return client.Written{}, err
	}
	ctx, cancel := c.context()
	defer cancel()
	return heap.Write(ctx, p, a)
}

// atomicRequest is an operation on 8 bytes. The operands are in the order of the route's fields.
type atomicRequest struct {
	address  message.Addr
	operands [2]uint64
}

func decodeAtomic(d *decoder) (in atomicRequest) {
	arguments := make([]any, len(d.route.body))
	for i, f := range d.route.body {
		in.operands[i] = d.uint(f.name)
		arguments[i] = in.operands[i]
	}
	d.bindKey(arguments...)
	if in.address = decodeAddress(d); in.address%8 != 0 {
		d.invalidf("address %s is not aligned: cas and add require a multiple of 8", in.address)
	}
	return in
}

func compareAndSwap(ctx context.Context, _ *call, h Heap, in atomicRequest) (swapResult, error) {
	current, ok, err := h.CompareAndSwap(ctx, in.address, in.operands[0], in.operands[1])
	return swapResult{in.address, ok, current}, err
}

func fetchAdd(ctx context.Context, _ *call, h Heap, in atomicRequest) (addResult, error) {
	old, err := h.FetchAdd(ctx, in.address, in.operands[0])
	return addResult{in.address, old}, err
}
