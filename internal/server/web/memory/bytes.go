package memory

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/command/longread"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/sys/spool"
	"dmalloc/message"
)

// A read or write of up to message.MaxAtomic bytes (4 MiB) is one call to the heap. A longer read is streamed, and ends before its
// last part if the parts are not from one state. A longer body waits in a temporary file until all of it has been checked, and is
// then written in pieces.

// streamedPart is the buffer of a longer read. It is small enough for the reserves of the server's memory (WEB11).
const streamedPart = 3 * message.MaxData

// writeResult is the response to a write. Index is the log index of its last piece. WriteBack is set if a part of it is only in the
// cache of the node that holds a lease.
type writeResult struct {
	Address   message.Addr `json:"address"`
	Size      uint64       `json:"size"`
	Index     uint64       `json:"index"`
	WriteBack bool         `json:"write_back,omitempty"`
}

// swapResult is the response to compare-and-swap. The value is a string, because a JSON number is exact only up to 53 bits.
type swapResult struct {
	Address message.Addr `json:"address"`
	Swapped bool         `json:"swapped"`
	Current uint64       `json:"current,string"` // the value before the request
}

// addResult is the response to fetch-add, with the previous value.
type addResult struct {
	Address message.Addr `json:"address"`
	Old     uint64       `json:"old,string"`
}

var memoryCodes = []message.Code{message.NotAllocated, message.OutOfBounds, message.Leased, message.Lost}

func memoryRoutes() []web.Route {
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/memory/{addr}",
			Name:   "read",
			About: "read one state of the bytes. If more than 4 MiB are read and they change meanwhile, the response is cut off. " +
				"With a Range header, the response is 206 and contains only that range",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Ranged: true,
			Query: []web.Param{
				{Name: "size", About: "the number of bytes, such as 100, 4k or 1MiB (default: to the end of the allocation)"},
			},
			Status:      http.StatusOK,
			ContentType: "application/octet-stream",
			Codes:       append([]message.Code{message.Conflict}, memoryCodes...),
			Handler:     web.HandleRaw(read),
		},
		{
			Method: "PUT",
			Path:   "/v1/memory/{addr}",
			Name:   "write",
			About: "write the request body, after all of it has arrived and been checked. Up to 4 MiB are written atomically. " +
				"A larger body requires Content-Length. " +
				"With Content-Range, the write starts at that offset from the address",
			Scope:    web.ScopeFull,
			Role:     message.ReadWrite,
			Keyed:    true,
			Receipts: true,
			Ranged:   true,
			RawBody:  true,
			Status:   http.StatusOK,
			Response: writeResult{},
			Codes:    memoryCodes,
			Handler:  web.HandleRaw(write),
		},
		{
			Method:    "POST",
			Path:      "/v1/memory/{addr}/cas",
			Name:      "compareAndSwap",
			About:     "compare and swap: set a 64-bit little-endian integer to new if it equals old. The address must be a multiple of 8",
			Scope:     web.ScopeFull,
			Role:      message.ReadWrite,
			Keyed:     true,
			CheckWith: "GET /v1/memory/{addr}?size=8",
			Receipts:  true,
			Body: []input.Field{
				{Name: "old", Kind: input.Word, Required: true, About: "the expected current value"},
				{Name: "new", Kind: input.Word, Required: true, About: "the value to write"},
			},
			Status:  http.StatusOK,
			Codes:   memoryCodes,
			Handler: web.Handle(decodeAtomic, compareAndSwap),
		},
		{
			Method:    "POST",
			Path:      "/v1/memory/{addr}/add",
			Name:      "fetchAdd",
			About:     "atomically add to a 64-bit little-endian integer, wrapping around on overflow. The address must be a multiple of 8",
			Scope:     web.ScopeFull,
			Role:      message.ReadWrite,
			Keyed:     true,
			CheckWith: "GET /v1/memory/{addr}?size=8",
			Receipts:  true,
			Body: []input.Field{
				{Name: "delta", Kind: input.Delta, Required: true, About: "the number to add; it may be negative"},
			},
			Status:  http.StatusOK,
			Codes:   memoryCodes,
			Handler: web.Handle(decodeAtomic, fetchAdd),
		},
	}
}

// lookUp returns the allocation that contains an address.
func lookUp(c *web.Call, a message.Addr) (message.Allocation, error) {
	ctx, cancel := c.Context()
	defer cancel()
	return c.Heap().Lookup(ctx, a)
}

// read serves GET /v1/memory/{addr}.
func read(c *web.Call) error {
	a, err := c.ResolveAddress(c.Vars[0])
	if err != nil {
		return err
	}

	var size uint64
	given := c.Query.Get("size")
	if given != "" {
		if size, err = message.ParseSize(given); err != nil {
			return err
		}
		if size == 0 {
			return message.Errorf(message.InvalidArgument, "cannot read 0 bytes at %s; the size must be at least 1 byte", a)
		}
	}

	// A plain read of one piece needs no lookup of the allocation, so try it directly.
	requested := c.RequestedRange() // the Range header, or ""
	isShort := given != "" && size <= message.MaxData
	if isShort && c.R.Method == http.MethodGet && requested == "" {
		err := readShort(c, a, size)
		code := message.CodeOf(err)
		if code != message.OutOfBounds && code != message.NotAllocated { // for these, the lookup below gives a better error
			return err
		}
	}

	// Otherwise check the size against the allocation first, and then send the bytes piece by piece.
	c.Multistep() // fail if the heap is restored between the lookup and the last piece
	x, err := lookUp(c, a)
	if err != nil {
		return err
	}
	if given == "" {
		size = x.Size - uint64(a-x.Address)
	}
	if err := x.Fits("read", a, size); err != nil {
		return err
	}

	// The range is relative to a. ParseRange selects the whole resource for a form that it does not support.
	if requested != "" {
		part, whole, err := web.ParseRange(requested, size)
		if err != nil {
			c.W.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
			return err
		}
		if !whole {
			contentRange := fmt.Sprintf("bytes %d-%d/%d", part.First, part.Last(), size)
			return streamBytes(c, a+message.Addr(part.First), part.Length, contentRange)
		}
	}

	if c.R.Method == http.MethodHead {
		c.SetByteHeaders(size)
		c.W.WriteHeader(http.StatusOK)
		return nil
	}
	return streamBytes(c, a, size, "") // "": the whole resource, without a Content-Range
}

// readShort serves a read that fits into one message, possibly from this node's lease cache, without looking up the allocation.
func readShort(c *web.Call, a message.Addr, size uint64) error {
	if err := c.Reserve(int(size)); err != nil {
		return err
	}
	p := make([]byte, size)
	if err := readPiece(c, p, a); err != nil {
		return err
	}
	c.SetByteHeaders(size)
	_, err := c.W.Write(p)
	return err
}

// streamBytes sends bytes piece by piece. It delays the header until the first piece is read, because that may fail. part is the
// Content-Range of a partial response, or "".
func streamBytes(c *web.Call, a message.Addr, size uint64, part string) error {
	n := int(size)
	if size > message.MaxAtomic {
		n = streamedPart
		c.R = c.R.WithContext(longread.Begin(c.R.Context(), a, size))
	}
	if err := c.Reserve(n); err != nil {
		return err
	}

	buffer := make([]byte, n)
	for size > 0 {
		piece := buffer[:min(size, uint64(len(buffer)))]
		if err := readPiece(c, piece, a); err != nil {
			return err
		}
		if c.W.Status == 0 { // the header has not been sent, so this is the first piece
			c.SetByteHeaders(size)
			if part != "" {
				c.W.Header().Set("Content-Range", part)
				c.W.WriteHeader(http.StatusPartialContent)
			}
		}
		if _, err := c.W.Write(piece); err != nil {
			return err
		}
		a += message.Addr(len(piece))
		size -= uint64(len(piece))
	}
	return nil
}

func readPiece(c *web.Call, p []byte, a message.Addr) error {
	ctx, cancel := c.Context()
	defer cancel()
	return c.Heap().ReadAt(ctx, p, a)
}

// write serves PUT /v1/memory/{addr}. It writes nothing until the whole body has been checked (WEB1).
//
// In the functions of a write, base is the address in the path, and x is its allocation. at is where the bytes go: base, plus
// any offset from Content-Range.
func write(c *web.Call) error {
	length := c.R.ContentLength // negative if the request does not declare it
	if length == 0 {
		return message.Errorf(message.InvalidArgument,
			"cannot write at %s: the request body is empty; send at least 1 byte", message.Quote(c.Vars[0]))
	}
	if length > message.MaxData {
		c.Multistep() // fail if the heap is restored between two pieces
	}

	base, x, err := writeTarget(c)
	if err != nil {
		return err
	}
	at, want, err := writeRange(c, x, base, length) // want is the length that the body must have, or -1
	if err != nil {
		return err
	}

	if length <= message.MaxAtomic {
		return writeWhole(c, x, base, at, want)
	}
	return writeSpooled(c, base, at, uint64(length))
}

// writeTarget returns the address in the path, and the allocation that the write must fit into.
//
// A retry of a keyed request must get the stored result of its first attempt, even if the allocation has been freed since. A new
// lookup would then fail before the retry reaches the company. So a keyed request does one of two things:
//   - If it has a numeric address or a handle, and its write is atomic, it skips the lookup.
//   - Otherwise it pins the lookups: the cluster stores their results under the key, and a retry gets those.
func writeTarget(c *web.Call) (a message.Addr, x message.Allocation, err error) {
	key, err := c.IdempotencyKey()
	if err != nil {
		return 0, x, err
	}
	if key != "" {
		ranges := c.R.Header.Values("Content-Range")
		a, err = message.ParseAddr(c.Vars[0])
		atomic := len(ranges) == 0 && c.R.ContentLength <= message.MaxAtomic
		if atomic && message.IsHandle(c.Vars[0]) { // resolving it takes no lookup
			if a, err = c.ResolveAddress(c.Vars[0]); err != nil {
				return 0, x, err
			}
		}
		if err == nil && atomic {
			// The heap itself checks that such a write fits, so return a placeholder into which any of them fits.
			return a, message.Allocation{Address: a, Size: message.MaxAtomic}, nil
		}

		// Bind the key now, which pins the lookups below. The arguments of Bind identify the request. The whole body has not
		// arrived yet, so a hash of its first bytes stands for it. writePiece binds the same key for each piece, and the word
		// "lookups" keeps this use apart from those.
		prefix, err := c.BodyPrefix()
		if err == nil {
			_, err = c.Bind("lookups", ranges, prefix) // c.Lookups returns the bound heap from now on
		}
		if err != nil {
			return 0, x, err
		}
	}

	if a, err = c.ResolveAddress(c.Vars[0]); err != nil {
		return 0, x, err
	}
	ctx, cancel := c.Context()
	defer cancel()
	x, err = c.Lookups().PinAllocation(ctx, a) // with a key, every retry gets the first attempt's result
	return a, x, err
}

// writeWhole writes a body atomically. It must have want bytes, unless want is -1.
func writeWhole(c *web.Call, x message.Allocation, base, at message.Addr, want int64) error {
	limit := min(c.Config().Limits.Body, message.MaxAtomic)
	b, err := c.ReceiveAll(c.Upload(), limit)
	n := len(b)
	switch {
	case err != nil:
		return err
	case int64(n) < c.R.ContentLength:
		return web.BodyError(io.ErrUnexpectedEOF)
	case n == 0:
		return message.Errorf(message.InvalidArgument, "cannot write at %s: the request body is empty; send at least 1 byte", at)
	case int64(n) > limit:
		return &web.StatusError{
			Status: http.StatusLengthRequired,
			Code:   "length_required",
			Text:   "a body larger than " + message.SizeText(uint64(limit)) + " requires Content-Length, so that its size can be checked before writing; nothing was changed",
		}
	}
	if want >= 0 && int64(n) != want {
		return lengthMismatch(c.R.Header.Get("Content-Range"), uint64(want), uint64(n))
	}

	if err := x.Fits("write", at, uint64(n)); err != nil {
		return err
	}
	w, err := writePiece(c, b, base, at)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, writeResult{at, uint64(n), w.Index, w.WriteBack})
}

// writeSpooled writes a body that is too long for one atomic write, piece by piece.
func writeSpooled(c *web.Call, base, at message.Addr, length uint64) error {
	f := spool.File{Account: spool.NewAccount(c.R.Context())}
	defer f.Close()
	if err := spoolBody(c, &f, length); err != nil {
		return err
	}

	body := f.Section(0, f.Size())
	buffer := make([]byte, message.MaxData) // in place of the one that spoolBody has reserved
	all := writeResult{Address: at, Size: length}
	for done := uint64(0); done < length; {
		p := buffer[:min(message.MaxData, length-done)]
		if _, err := io.ReadFull(body, p); err != nil {
			return partialWriteError(c, message.Errorf(message.Unavailable, "%v; check this node's disk", err), done, length)
		}

		written, err := writePiece(c, p, base, at+message.Addr(done))
		if err != nil {
			return partialWriteError(c, err, done, length)
		}
		all.Index = max(all.Index, written.Index)
		all.WriteBack = all.WriteBack || written.WriteBack
		done += uint64(len(p))
	}
	return c.WriteJSON(http.StatusOK, all)
}

// partialWriteError adds to an error how many bytes were already written.
func partialWriteError(c *web.Call, err error, done, length uint64) error {
	if done == 0 {
		return err
	}
	f := c.Classify(multistep.InterruptedWrite(err, "the rest may be missing"))
	return &web.StatusError{
		Status: f.Status,
		Code:   f.Code,
		Text: fmt.Sprintf("only the first %s of %s were written: %s",
			message.SizeText(uint64(done)), message.SizeText(uint64(length)), f.Text),
	}
}

// writePiece writes one piece. With an Idempotency-Key, each piece is a separate request to the cluster. It is identified by its
// content, and by its offset from base.
func writePiece(c *web.Call, p []byte, base, at message.Addr) (client.Written, error) {
	var sum [sha256.Size]byte
	if key, _ := c.IdempotencyKey(); key != "" { // Bind reports an invalid key
		sum = sha256.Sum256(p)
	}
	heap, err := c.Bind(uint64(at-base), len(p), sum)
	if err != nil {
		return client.Written{}, err
	}
	ctx, cancel := c.Context()
	defer cancel()
	return heap.Write(ctx, p, at)
}

// atomicRequest is an operation on 8 bytes. The operands are in the order of the route's fields.
type atomicRequest struct {
	address  message.Addr
	operands [2]uint64
}

func decodeAtomic(d *web.Decoder) (in atomicRequest) {
	arguments := make([]any, len(d.Route.Body))
	for i, f := range d.Route.Body {
		in.operands[i] = d.Uint(f.Name)
		arguments[i] = in.operands[i]
	}
	d.BindKey(arguments...) // before the lookup, so that a retry gets the address that a name had the first time
	in.address = decodeAddress(d)
	if in.address%8 != 0 {
		d.Invalidf("address %s is not aligned: cas and add require a multiple of 8", in.address)
	}
	return in
}

func compareAndSwap(ctx context.Context, _ *web.Call, h web.Heap, in atomicRequest) (swapResult, error) {
	current, ok, err := h.CompareAndSwap(ctx, in.address, in.operands[0], in.operands[1])
	return swapResult{in.address, ok, current}, err
}

func fetchAdd(ctx context.Context, _ *web.Call, h web.Heap, in atomicRequest) (addResult, error) {
	old, err := h.FetchAdd(ctx, in.address, in.operands[0])
	return addResult{in.address, old}, err
}

// writeRange checks that a write fits into the allocation x. It returns the target address, which is a plus any offset from
// Content-Range, and the required length of the body, or -1 if that is unknown. length is the Content-Length, or -1.
func writeRange(c *web.Call, x message.Allocation, a message.Addr, length int64) (message.Addr, int64, error) {
	all := c.R.Header.Values("Content-Range")
	if len(all) == 0 {
		return a, length, x.Fits("write", a, uint64(max(length, 1))) // without a length, check just the first byte
	}

	part, err := web.ParseContentRange(strings.Join(all, ", "))
	if err == nil {
		err = x.Fits("write", a, 1)
	}
	if err != nil {
		return 0, 0, err
	}

	if length >= 0 && uint64(length) != part.Length {
		return 0, 0, lengthMismatch(all[0], part.Length, uint64(length))
	}
	remaining := x.Size - uint64(a-x.Address)
	if part.First >= remaining || part.Length > remaining-part.First {
		return 0, 0, message.Errorf(message.OutOfBounds,
			"%s extends past the end of the allocation: %s is %d bytes long, with %d remaining from %s; nothing was changed",
			web.FormatHeader("Content-Range", all[0]), x.Address, x.Size, remaining, a)
	}
	return a + message.Addr(part.First), int64(part.Length), nil
}

func lengthMismatch(requested string, want, have uint64) error {
	return message.Errorf(message.InvalidArgument,
		"%s specifies %d bytes, but the body has %d; nothing was changed",
		web.FormatHeader("Content-Range", requested), want, have)
}
