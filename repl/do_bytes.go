package repl

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/group"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func writeVerb() verb {
	return verb{name: "w", aliases: []string{"write"}, forms: []string{"ADDRESS SIZE DATA", "ADDRESS FILE [SIZE]"}, run: (*Shell).write, batch: (*Shell).batchMemory, effects: []effect{provable}, long: true,
		does: "write text or a file to the heap",
		each: []string{
			"write the first SIZE bytes of DATA",
			"write a file, or its first SIZE bytes",
		},
		more:     "Nothing is written if the data does not fit in the allocation, or is shorter than SIZE. A number after ADDRESS is always a size, so write ./123 for a file named 123. With -c, an unquoted ';' ends DATA. If the result says \"(write-back)\", the data is only in the lease holder's cache until `sync` flushes it.",
		examples: []string{"w 0x500000001000 5 hello", "w _+16 11 hello world", "w _ ./photo.png", `w _ "a name with spaces" 4k`}}
}

func readVerb() verb {
	return verb{name: "r", aliases: []string{"read"}, forms: []string{"ADDRESS SIZE", "ADDRESS FILE [SIZE]"}, run: (*Shell).read, batch: (*Shell).batchMemory, effects: []effect{noChange}, long: true,
		does: "read from the heap to the screen or a file",
		each: []string{
			"print SIZE bytes, as text or as a hex dump",
			"read into a file (default: to the end)",
		},
		more:     "Text is printed as it is. Binary data, and any read of more than 4 MiB, is printed as a hex dump. Without SIZE, a read into a file continues to the end of the allocation. An existing file is replaced only after all the data has been read.",
		examples: []string{"r 0x500000001000 5", "r _+16 11", "r _ copy.bin", "r _ ./123 4k"}}
}

// write is `w ADDRESS SIZE DATA` and `w ADDRESS FILE [SIZE]`.
func (s *Shell) write(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	if !c.has {
		return s.writeFile(c, a)
	}
	size, err := parseSize(c.args[1].text, "a write")
	if err != nil {
		return result{}, err
	}
	if uint64(len(c.tail)) < size {
		return result{}, message.Errorf(message.InvalidArgument, "SIZE is %s, but DATA has only %s; nothing was changed", message.SizeText(size), message.SizeText(uint64(len(c.tail))))
	}
	ctx, cancel := c.once()
	defer cancel()
	w, err := s.heap.Write(ctx, []byte(c.tail[:size]), a)
	if err != nil {
		return result{}, err
	}
	r := written(a, size, w)
	r.note = noteQuotes(c.tail, int(size))
	return r, nil
}

// written says that bytes were written, and whether some of them die with the node that holds a lease.
func written(a message.Addr, size uint64, w client.Written) result {
	r := result{text: fmt.Sprintf("wrote %s at %s\n", message.SizeText(size), a), fields: []field{{"address", a}, {"size", size}, {"index", w.Index}}}
	if w.WriteBack {
		r.text = fmt.Sprintf("wrote %s at %s (write-back)\n", message.SizeText(size), a)
		r.fields = append(r.fields, field{"write_back", true})
	}
	return r
}

// writeFile writes a file piece by piece. It asks first whether the file fits, so that nothing changes if not.
func (s *Shell) writeFile(c *call, a message.Addr) (result, error) {
	name := c.args[1].text
	f, err := userfile.Open(name)
	if _, missing := os.Stat(name); errors.Is(missing, fs.ErrNotExist) && c.sized() != "" {
		return result{}, fmt.Errorf("%w%s", err, c.sized())
	}
	if err != nil {
		return result{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return result{}, userfile.Error("read", name, err)
	}
	size := uint64(info.Size())
	if size == 0 {
		return result{}, message.Errorf(message.InvalidArgument, "nothing to write: %s is empty", message.Quote(name))
	}
	if len(c.args) > 2 {
		want, err := parseSize(c.args[2].text, "a write")
		if err != nil {
			return result{}, err
		}
		if want > size {
			return result{}, message.Errorf(message.InvalidArgument, "SIZE is %s, but %s has only %s; nothing was changed", message.SizeText(want), message.Quote(name), message.SizeText(size))
		}
		size = want
	}
	if err := s.fits(c, a, size, "write"); err != nil {
		return result{}, err
	}
	w, err := s.copyIn(c, f, a, size)
	if err != nil {
		return result{}, err
	}
	return written(a, size, w), nil
}

// fits refuses a transfer that leaves its allocation.
func (s *Shell) fits(c *call, a message.Addr, size uint64, what string) error {
	x, err := s.lookup(c, a)
	if err != nil {
		return err
	}
	return client.Fits(x, what, a, size)
}

func (s *Shell) lookup(c *call, a message.Addr) (message.Allocation, error) {
	ctx, cancel := c.once()
	defer cancel()
	return s.heap.Lookup(ctx, a)
}

// copyIn copies size bytes of a file into the heap.
func (s *Shell) copyIn(c *call, f *os.File, a message.Addr, size uint64) (all client.Written, err error) {
	var mu sync.Mutex // guards all
	moved := c.counter(size)
	err = spread(size, func(at uint64, p []byte) error {
		if _, err := io.ReadFull(io.NewSectionReader(f, int64(at), int64(len(p))), p); err != nil {
			return message.Errorf(message.InvalidArgument, "cannot read the file beyond byte %d of %d (the bytes before that were written): %v", at, size, err)
		}
		ctx, cancel := c.step(size)
		defer cancel()
		w, err := s.heap.Write(ctx, p, a+message.Addr(at))
		mu.Lock()
		all.Index, all.WriteBack = max(all.Index, w.Index), all.WriteBack || w.WriteBack
		mu.Unlock()
		switch {
		case err == nil:
			moved(len(p))
			return nil
		case at == 0:
			return err
		}
		return fmt.Errorf("only the first %s of %s were written: %w", message.SizeText(at), message.SizeText(size), s.explain(c.ctx, err))
	})
	return all, err
}

// copyOut copies size bytes of the heap into a file.
func (s *Shell) copyOut(c *call, a message.Addr, f *os.File, name string, size uint64) error {
	moved := c.counter(size)
	return spread(size, func(at uint64, p []byte) error {
		ctx, cancel := c.step(size)
		defer cancel()
		if err := s.heap.ReadAt(ctx, p, a+message.Addr(at)); err != nil {
			return err
		}
		if _, err := f.WriteAt(p, int64(at)); err != nil {
			return userfile.Error("write", name, err)
		}
		moved(len(p))
		return nil
	})
}

// counter tells the meter how much of size bytes has been moved, each time that more has.
func (c *call) counter(size uint64) func(n int) {
	var moved atomic.Uint64
	return func(n int) { c.meter.set("%s of %s", message.RoughSize(moved.Add(uint64(n))), message.RoughSize(size)) }
}

// pieces reads a range piece by piece and gives each to do, which must not keep it.
func (s *Shell) pieces(c *call, a message.Addr, size uint64, do func([]byte) error) error {
	return relay(size, func(done uint64, p []byte) error {
		ctx, cancel := c.step(size)
		defer cancel()
		return s.heap.ReadAt(ctx, p, a+message.Addr(done))
	}, func(done uint64, p []byte) error {
		if err := do(p); err != nil {
			return err
		}
		c.meter.set("%s of %s", message.RoughSize(done+uint64(len(p))), message.RoughSize(size))
		return nil
	})
}

// read is `r ADDRESS SIZE` and `r ADDRESS FILE [SIZE]`.
func (s *Shell) read(c *call) (result, error) {
	a, err := s.parseAddress(c, c.args[0])
	if err != nil {
		return result{}, err
	}
	if !c.args[1].isNumber() {
		return s.readFile(c, a)
	}
	if len(c.args) > 2 {
		return result{}, c.usage("unexpected argument after the size %s; write ./%s if it is a file name", message.Quote(c.args[1].text), c.args[1].text)
	}
	size, err := parseSize(c.args[1].text, "a read")
	if err != nil {
		return result{}, err
	}
	if size > piece { // before anything is printed
		if err := s.fits(c, a, size, "read"); err != nil {
			return result{}, err
		}
	}
	switch {
	case s.output != "table":
		return s.readEncoded(c, a, size)
	case size > piece:
		h := hexdump.New(s.con, a)
		err := s.pieces(c, a, size, func(p []byte) error { _, err := h.Write(p); return err })
		if err == nil {
			err = h.End()
		}
		return result{printed: true}, err
	}
	p := make([]byte, size)
	ctx, cancel := c.once()
	defer cancel()
	if err := s.heap.ReadAt(ctx, p, a); err != nil {
		return result{}, err
	}
	if text := string(p); format.Printable(text, true) {
		if text[len(text)-1] != '\n' {
			text += "\n"
		}
		return result{text: text}, nil
	}
	h := hexdump.New(s.con, a)
	_, _ = h.Write(p)
	return result{printed: true}, h.End()
}

// readEncoded reads for JSON and CSV: the bytes as base64.
func (s *Shell) readEncoded(c *call, a message.Addr, size uint64) (result, error) {
	sp := &spool{}
	_, _ = io.WriteString(sp, `"`)
	enc := base64.NewEncoder(base64.StdEncoding, sp)
	err := s.pieces(c, a, size, func(p []byte) error { _, err := enc.Write(p); return err })
	if err == nil {
		err = enc.Close()
	}
	if err == nil {
		_, err = io.WriteString(sp, `"`)
	}
	if err != nil {
		sp.close()
		return result{}, err
	}
	return result{fields: []field{{"address", a}, {"size", size}, {"data", sp}}}, nil
}

// readFile reads from the address to the end of the allocation, or SIZE bytes, into a file.
func (s *Shell) readFile(c *call, a message.Addr) (result, error) {
	name := c.args[1].text
	var size uint64
	var err error
	if len(c.args) > 2 {
		if size, err = parseSize(c.args[2].text, "a read"); err != nil {
			return result{}, err
		}
	}
	x, err := s.lookup(c, a)
	if err != nil {
		return result{}, err
	}
	if size == 0 {
		size = x.Size - uint64(a-x.Address)
	}
	if err := client.Fits(x, "read", a, size); err != nil {
		return result{}, fmt.Errorf("%w; the file was not changed", err)
	}
	err = userfile.ReplaceWithMode(name, 0o666, func(f *os.File) error {
		return s.copyOut(c, a, f, name, size)
	})
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("read %s into %s\n", message.SizeText(size), format.Escape(name, false)), fields: []field{{"address", a}, {"size", size}, {"file", name}}}, nil
}

// batchMemory returns the request of an `f`, or of a small `w` or `r` that involves no file.
func (s *Shell) batchMemory(c *command) (op group.Op, ok bool) {
	switch name := c.verb.name; {
	case name == "w" && c.has, name == "r" && len(c.args) == 2 && c.args[1].isNumber():
		size, err := parseSize(c.args[1].text, "")
		if err != nil || size > group.MaxBytes || c.has && size > uint64(len(c.tail)) {
			return op, false
		}
		if op.Data = make([]byte, size); c.has {
			op.Kind = group.Store
			copy(op.Data, c.tail)
		}
	case name == "f":
		op.Kind = group.Free
	default:
		return op, false
	}
	if base, _, _ := strings.Cut(c.args[0].text, "+"); message.IsName(base) { // it may be given to another allocation meanwhile
		return op, false
	}
	var err error
	op.Address, err = s.parseAddress(nil, c.args[0]) // only a name needs the call
	return op, err == nil
}
