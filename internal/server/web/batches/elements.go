package batches

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

const (
	// elementMemory estimates what one element takes besides its data: its parsed form, the client's state, and its result or error.
	elementMemory = 256
	// resultSize is enough for most results, without their data.
	resultSize = 32
	// maxLookups is how many names one request looks up at a time.
	maxLookups = 32
)

// batch is what the routes under /v1/batch share: parsing the elements, resolving their names, and encoding their results.
//
// An address may have the form NAME+OFFSET. To look up each name only once, such an address is completed in two steps. While the
// elements are parsed, the method address returns only the offset, and records the name in names and uses. resolveNames then
// adds the names' addresses. An element for which that fails goes to fails, and is not passed to the heap. An element therefore
// has two indexes: one in the request, and one among those that the heap gets. respond merges the two kinds of results again.
type batch struct {
	c      *web.Call
	heap   web.Heap
	table  string // "" in a batch of memory operations
	length int    // the number of elements parsed so far, which is also the index of the one being parsed
	memory int    // the bytes that are reserved for the body and the elements

	names map[string]*batchName // the distinct allocation names in the elements' addresses
	uses  []nameUse             // in the order of the elements
	fails map[int]error         // why an element was not passed to the heap, by its index in the request
}

// batchName is the result of looking up one name.
type batchName struct {
	address message.Addr
	err     error
	final   bool // err follows from the request alone, so every retry gets it too
}

// nameUse is an element whose address is an offset from a name.
type nameUse struct {
	element int // its index in the request
	name    *batchName
}

func batchTooLarge(why string) error {
	return &web.StatusError{
		Status: http.StatusRequestEntityTooLarge,
		Code:   "too_large",
		Text:   why + "; nothing was changed; split the batch",
	}
}

// parseBatch reads the body, binds the Idempotency-Key, and calls parse for each element. The array of elements is always the
// last field in the route's Body. The parsed elements may refer to the body, whose memory stays reserved until the request ends.
func parseBatch[E any](c *web.Call, parse func(*batch, input.Members) (E, error)) (*batch, []E, error) {
	body, err := c.ReadText()
	if err != nil {
		return nil, nil, err
	}
	members, err := input.ParseMembers(body, c.Route.Body)
	if err != nil {
		return nil, nil, err
	}

	b := &batch{c: c}
	list := &c.Route.Body[len(c.Route.Body)-1]
	array := members[list.Name]
	if array[0] != '[' { // the field is required, so ParseMembers has checked that it is present
		return nil, nil, list.TypeError(array)
	}
	if members[input.TableField.Name] != nil {
		table, err := input.TableField.Text(members)
		if err != nil {
			return nil, nil, err
		}
		b.table = string(table)
	}

	// A keyed request is identified by its table and its elements.
	if b.heap, err = c.Bind(b.table, web.JSONSum(array)); err != nil {
		return nil, nil, err
	}

	// Count the elements first, to reserve their memory before they are parsed.
	n := 0
	for v := input.ScanArray(array); v.More(); v.Next() {
		n++
		if n > input.MaxBatchElements {
			return nil, nil, batchTooLarge(fmt.Sprintf("%q exceeds the limit of %d elements", list.Name, input.MaxBatchElements))
		}
	}
	b.memory = 2*len(body) + n*elementMemory // the client copies the data into its messages
	if err := c.Reserve(b.memory); err != nil {
		return nil, nil, err
	}

	// Parse the elements. Object reads one into the map element, and list.Of has the fields that it may have.
	all := make([]E, n)
	element := input.Members{}
	for v := input.ScanArray(array); v.More(); b.length++ {
		clear(element)
		err = v.Object(list.Of.Fields, element)
		if err == nil {
			all[b.length], err = parse(b, element)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%s[%d]: %w", list.Name, b.length, err)
		}
	}
	return b, all, nil
}

// address parses the address of the current element. For a name it returns only the offset, which resolveNames completes.
func (b *batch) address(members input.Members) (message.Addr, error) {
	word, err := batchAddress.Address(members)
	if err != nil {
		return 0, err
	}
	if message.IsHandle(word) {
		a, err := b.c.ResolveAddress(word)
		if message.CodeOf(err) == message.NotAllocated { // the handle is well-formed, so only this element fails
			b.uses = append(b.uses, nameUse{b.length, &batchName{err: err, final: true}})
			return 0, nil
		}
		return a, err
	}
	base, offset, err := input.CutOffset(word)
	if err != nil {
		return 0, err
	}
	if !message.IsName(base) {
		a, err := message.ParseAddr(base)
		if err != nil {
			return 0, err
		}
		return input.AddOffset(a, offset)
	}

	name := b.names[base]
	if name == nil {
		if len(b.names) == maxBatchNames {
			return 0, batchTooLarge(fmt.Sprintf("the batch exceeds the limit of %d different names", maxBatchNames))
		}
		if b.names == nil {
			b.names = map[string]*batchName{}
		}
		name = new(batchName)
		b.names[base] = name
	}
	b.uses = append(b.uses, nameUse{b.length, name})
	return message.Addr(offset), nil
}

// resolveNames looks up the names in the batch, and adds their addresses to the offsets that the elements have so far. address
// returns a pointer to an element's address. An element whose name or offset is invalid goes to b.fails, and is left out of the
// result.
//
// Every attempt of a keyed request must pass the same elements to the heap, or the heap would not recognize them. So an element
// may be left out only for a reason that a retry finds too. A lookup that finds the name, or finds that it does not exist, is
// stored for retries. Any other outcome, such as a timeout, is not stored, and therefore fails the whole request.
func resolveNames[E any](ctx context.Context, b *batch, all []E, address func(*E) *message.Addr) ([]E, error) {
	if len(b.uses) == 0 {
		return all, nil
	}

	b.lookUpNames(ctx)
	b.fails = map[int]error{}
	for _, use := range b.uses {
		a := address(&all[use.element])
		err := use.name.err
		if err == nil {
			*a, err = b.c.NameOffset(use.name.address, uint64(*a))
		} else if !use.name.final && message.CodeOf(err) != message.InvalidArgument { // the code for a name that does not exist
			return nil, err
		}
		if err != nil {
			b.fails[use.element] = err
		}
	}

	// Remove the failed elements, in place.
	kept := all[:0]
	for i := range all {
		if b.fails[i] == nil {
			kept = append(kept, all[i])
		}
	}
	return kept, nil
}

// lookUpNames resolves all names of the batch, up to maxLookups at a time.
func (b *batch) lookUpNames(ctx context.Context) {
	var wg sync.WaitGroup
	running := make(chan struct{}, maxLookups)
	for word, name := range b.names {
		running <- struct{}{}
		wg.Go(func() {
			name.err = ctx.Err()
			if name.err == nil {
				name.address, name.err = b.c.ResolveAddress(word)
			}
			<-running
		})
	}
	wg.Wait()
}

// respond sends the results of a batch for which the heap returned err.
//
// For each element that has succeeded, appendResult appends the members of its result. Its argument i is the index at which the
// element was passed to the heap. appendResult is nil if results have no members. dataSize is the number of bytes of data in the
// results, or noData.
func (b *batch) respond(err error, dataSize int, appendResult func(out []byte, i int) []byte) error {
	partial, _ := errors.AsType[*client.BatchError](err) // nil unless individual elements have failed
	if err != nil && partial == nil {
		return err
	}

	// Count the failed elements. partial.Errors has an entry for each element that was passed to the heap. If some errors are
	// bugs, report one of them.
	failed := len(b.fails)
	if partial != nil {
		var bug error
		for _, err := range partial.Errors {
			if err != nil {
				failed++
			}
			if b.isBug(err) {
				bug = err
			}
		}
		if bug != nil {
			b.c.Config().Report(bug, nil)
		}
	}

	// Encode the results in the order of the request.
	out := make([]byte, 0, (b.length+1)*resultSize+dataSize)
	out = append(out, `{"failed":`...)
	out = strconv.AppendInt(out, int64(failed), 10)
	out = append(out, `,"results":[`...)
	passed := 0 // the element's index among those that were passed to the heap
	for i := range b.length {
		if i > 0 {
			out = append(out, ',')
		}
		if err := b.fails[i]; err != nil {
			out = b.appendError(out, err)
			continue
		}
		switch {
		case partial != nil && partial.Errors[passed] != nil:
			out = b.appendError(out, partial.Errors[passed])
		case appendResult == nil:
			out = append(out, "{}"...)
		default:
			out = append(out, '{')
			out = appendResult(out, passed)
			out = append(out, '}')
		}
		passed++
	}
	return web.WriteBody(b.c.W, http.StatusOK, "application/json", append(out, "]}\n"...))
}

// isBug reports whether an element's error is internal, and is not caused by a timeout or by the end of the request.
func (b *batch) isBug(err error) bool {
	if message.CodeOf(err) != message.Internal {
		return false
	}
	return !errors.Is(err, context.DeadlineExceeded) && b.c.R.Context().Err() == nil
}

// appendError appends the result of an element that has failed.
func (b *batch) appendError(out []byte, err error) []byte {
	// Give the element the code and text that a failed request would get. WithRetryHint uses its first argument only on a route
	// that has CheckWith. No batch route has that, so 0 will do.
	f := b.c.Classify(b.c.WithRetryHint(0, err))
	result := elementResult{Error: &elementError{Code: f.Code, Message: f.Text}}
	return append(out, message.JSON(result)...)
}
