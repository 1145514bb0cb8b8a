package memory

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
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/group"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func writeVerb() repl.Verb {
	return repl.Verb{
		Name:    "w",
		Aliases: []string{"write"},
		Forms:   []string{"ADDRESS SIZE DATA", "ADDRESS FILE [SIZE]"},
		Run:     write,
		Batch:   batchMemory,
		Effects: []repl.Effect{repl.Provable},
		Long:    true,
		Does:    "write text or a file to the heap",
		Each: []string{
			"write the first SIZE bytes of DATA",
			"write a file, or its first SIZE bytes",
		},
		More:     "Nothing is written if the data does not fit in the allocation, or is shorter than SIZE. A number after ADDRESS is always a size, so write ./123 for a file named 123. With -c, an unquoted ';' ends DATA. If the result says \"(write-back)\", the data is only in the lease holder's cache until `sync` flushes it.",
		Brief:    "Nothing is written if the data does not fit in the allocation, or is shorter than SIZE. A number after ADDRESS is always a size.",
		Examples: []string{"w 0x500000001000 5 hello", "w _+16 11 hello world", "w _ ./photo.png", `w _ "a name with spaces" 4k`},
	}
}

func readVerb() repl.Verb {
	return repl.Verb{
		Name:    "r",
		Aliases: []string{"read"},
		Forms:   []string{"ADDRESS [SIZE]", "ADDRESS FILE [SIZE]"},
		Run:     read,
		Batch:   batchMemory,
		Effects: []repl.Effect{repl.NoChange},
		Long:    true,
		Does:    "read from the heap to the screen or a file",
		Each: []string{
			"print SIZE bytes, as text or as a hex dump",
			"read into a file (default: to the end)",
		},
		More:     "Text is printed as it is. Binary data, and any read of more than 4 MiB, is printed as a hex dump. Without SIZE, the read continues to the end of the allocation, and text is printed without the zero bytes that follow it. An existing file is replaced only after all the data has been read. The FILE - sends the bytes to standard output.",
		Brief:    "Text is printed as it is, and binary data as a hex dump. Without SIZE, the read continues to the end of the allocation. An existing file is replaced only after all the data has been read.",
		Examples: []string{"r 0x500000001000 5", "r _", "r _+16 11", "r _ copy.bin", "r _ ./123 4k"},
	}
}

// write is `w ADDRESS SIZE DATA` and `w ADDRESS FILE [SIZE]`.
func write(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	if !c.HasTail { // there is no DATA, so the second argument is a FILE
		return writeFile(s, c, a)
	}

	size, err := repl.ParseSize(c.Args[1].Text, "a write")
	if err != nil {
		return repl.Result{}, err
	}
	if uint64(len(c.Tail)) < size {
		wanted := message.SizeText(size)
		given := message.SizeText(uint64(len(c.Tail)))
		return repl.Result{}, message.Errorf(message.InvalidArgument, "SIZE is %s, but DATA has only %s; nothing was changed", wanted, given)
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	w, err := s.Heap.Write(ctx, []byte(c.Tail[:size]), a)
	if err != nil {
		return repl.Result{}, err
	}
	r := writeResult(a, size, w)
	r.Note = repl.NoteQuotes(c.Tail, int(size))
	return r, nil
}

// writeResult reports a write, and whether some of it is only in a lease holder's cache.
func writeResult(a message.Addr, size uint64, w client.Written) repl.Result {
	r := repl.Result{
		Text:   fmt.Sprintf("wrote %s at %s\n", message.SizeText(size), a),
		Fields: []repl.Field{{"address", a}, {"size", size}, {"index", w.Index}},
	}
	if w.WriteBack {
		r.Text = fmt.Sprintf("wrote %s at %s (write-back)\n", message.SizeText(size), a)
		r.Fields = append(r.Fields, repl.Field{"write_back", true})
	}
	return r
}

// writeFile writes a file in parts. It first checks that the file fits, so that nothing changes if it does not.
func writeFile(s *repl.Shell, c *repl.Call, a message.Addr) (repl.Result, error) {
	name := c.Args[1].Text
	f, err := userfile.Open(name)
	_, statErr := os.Stat(name)
	if errors.Is(statErr, fs.ErrNotExist) && c.SizeHint() != "" { // the name was probably meant as text
		return repl.Result{}, fmt.Errorf("%w%s", err, c.SizeHint())
	}
	if err != nil {
		return repl.Result{}, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return repl.Result{}, userfile.Error("read", name, err)
	}
	size := uint64(info.Size())
	if size == 0 {
		return repl.Result{}, message.Errorf(message.InvalidArgument, "nothing to write: %s is empty", message.Quote(name))
	}

	if len(c.Args) > 2 {
		want, err := repl.ParseSize(c.Args[2].Text, "a write")
		if err != nil {
			return repl.Result{}, err
		}
		if want > size {
			return repl.Result{}, message.Errorf(message.InvalidArgument, "SIZE is %s, but %s has only %s; nothing was changed",
				message.SizeText(want), message.Quote(name), message.SizeText(size))
		}
		size = want
	}

	if err := fits(s, c, a, size, "write"); err != nil {
		return repl.Result{}, err
	}
	w, err := copyIn(s, c, f, a, size)
	if err != nil {
		return repl.Result{}, err
	}
	return writeResult(a, size, w), nil
}

// fits returns an error if a transfer extends beyond its allocation.
func fits(s *repl.Shell, c *repl.Call, a message.Addr, size uint64, action string) error {
	x, err := lookup(s, c, a)
	if err != nil {
		return err
	}
	return x.Fits(action, a, size)
}

// lookup returns the allocation that contains a. It also replaces c.Ctx, so that the command's later requests fail if the heap is
// restored in the meantime. After a restore, another allocation could be at the address.
func lookup(s *repl.Shell, c *repl.Call, a message.Addr) (message.Allocation, error) {
	c.Ctx = multistep.Begin(c.Ctx)
	ctx, cancel := c.RequestContext()
	defer cancel()
	return s.Heap.Lookup(ctx, a)
}

// copyIn copies size bytes of a file into the heap.
func copyIn(s *repl.Shell, c *repl.Call, f *os.File, a message.Addr, size uint64) (all client.Written, err error) {
	var mu sync.Mutex // guards all
	moved := progressCounter(c, size)
	err = inParallel(size, func(at uint64, p []byte) error {
		section := io.NewSectionReader(f, int64(at), int64(len(p)))
		if _, err := io.ReadFull(section, p); err != nil {
			return message.Errorf(message.InvalidArgument, "cannot read the file beyond byte %d of %d (the bytes before that were written): %v", at, size, err)
		}

		ctx, cancel := c.TransferContext(size)
		defer cancel()
		w, err := s.Heap.Write(ctx, p, a+message.Addr(at))
		mu.Lock()
		all.Index = max(all.Index, w.Index)
		all.WriteBack = all.WriteBack || w.WriteBack
		mu.Unlock()

		switch {
		case err == nil:
			moved(len(p))
			return nil
		case at == 0:
			return err
		}
		err = multistep.InterruptedWrite(err, "the rest may be missing") // the error must not claim that nothing was changed
		return fmt.Errorf("only the first %s of %s were written: %w", message.SizeText(at), message.SizeText(size), s.Explain(c.Ctx, err))
	})
	return all, err
}

// copyOut copies size bytes of the heap into a file.
func copyOut(s *repl.Shell, c *repl.Call, a message.Addr, w io.Writer, size uint64) error {
	f, ok := w.(io.WriterAt)
	if !ok { // a stream needs the parts in order
		return readParts(s, c, a, size, writeTo(w))
	}

	defer asOneRead(c, a, size)()
	moved := progressCounter(c, size)
	return inParallel(size, func(at uint64, p []byte) error {
		ctx, cancel := c.TransferContext(size)
		defer cancel()
		if err := s.Heap.ReadAt(ctx, p, a+message.Addr(at)); err != nil {
			return err
		}
		if _, err := f.WriteAt(p, int64(at)); err != nil {
			return err
		}
		moved(len(p))
		return nil
	})
}

// progressCounter returns a function that adds to the transferred bytes and updates the progress.
func progressCounter(c *repl.Call, size uint64) func(n int) {
	var moved atomic.Uint64
	return func(n int) {
		total := moved.Add(uint64(n))
		c.Progress.Set("%s of %s", message.RoughSize(total), message.RoughSize(size))
	}
}

// readParts reads a range in parts and passes each to do, which must not retain it.
func readParts(s *repl.Shell, c *repl.Call, a message.Addr, size uint64, do func([]byte) error) error {
	defer asOneRead(c, a, size)()
	fill := func(at uint64, p []byte) error {
		ctx, cancel := c.TransferContext(size)
		defer cancel()
		return s.Heap.ReadAt(ctx, p, a+message.Addr(at))
	}
	drain := func(at uint64, p []byte) error {
		if err := do(p); err != nil {
			return err
		}
		c.Progress.Set("%s of %s", message.RoughSize(at+uint64(len(p))), message.RoughSize(size))
		return nil
	}
	return pipeline(size, fill, drain)
}

// writeTo returns a function for readParts that writes each part to w.
func writeTo(w io.Writer) func([]byte) error {
	return func(p []byte) error {
		_, err := w.Write(p)
		return err
	}
}

// read is `r ADDRESS [SIZE]` and `r ADDRESS FILE [SIZE]`.
func read(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	if len(c.Args) > 1 && !c.Args[1].IsNumber() {
		return readFile(s, c, a)
	}
	if len(c.Args) > 2 && !c.Args[2].IsNumber() {
		file := c.Args[2].Text
		if c.Args[2].Quoted {
			file = repl.QuoteWord(file)
		}
		return repl.Result{}, c.Usage("the file comes before the size; write `%s %s` after the address", repl.Escape(file), c.Args[1].Text)
	}
	if len(c.Args) > 2 {
		return repl.Result{}, c.Usage("unexpected argument after the size %s; write ./%s if it is a file name", message.Quote(c.Args[1].Text), c.Args[1].Text)
	}

	size, err := readSize(s, c, a)
	if err != nil {
		return repl.Result{}, err
	}
	if size > repl.ChunkSize { // a large read prints as it goes, so check its end before anything is printed
		if err := fits(s, c, a, size, "read"); err != nil {
			return repl.Result{}, err
		}
	}

	switch {
	case s.Output != "table":
		return readEncoded(s, c, a, size)
	case size > repl.ChunkSize:
		return readLarge(s, c, a, size)
	}
	return readSmall(s, c, a, size)
}

// readLarge prints a hex dump as the parts arrive.
func readLarge(s *repl.Shell, c *repl.Call, a message.Addr, size uint64) (repl.Result, error) {
	h := hexdump.New(s.Console, a).Fit(s.Console.Width())
	err := readParts(s, c, a, size, writeTo(h))
	if err == nil {
		err = h.End()
	}
	return repl.Result{Printed: true}, err
}

// readSmall reads with one call. It prints the bytes as text if they are printable, and otherwise as a hex dump.
func readSmall(s *repl.Shell, c *repl.Call, a message.Addr, size uint64) (repl.Result, error) {
	p := make([]byte, size)
	ctx, cancel := c.RequestContext()
	defer cancel()
	if err := s.Heap.ReadAt(ctx, p, a); err != nil {
		return repl.Result{}, err
	}

	// Without SIZE, the read extends to the end of the allocation. The zeros that follow the text are left out.
	text := string(p)
	note := ""
	trimmed := strings.TrimRight(text, "\x00")
	zeros := len(text) - len(trimmed)
	if len(c.Args) == 1 && trimmed != "" && zeros > 0 {
		text = trimmed
		note = "note: " + plural.Count(zeros, "zero byte") + " after the text, not shown"
	}

	if format.Printable(text, true) {
		if text[len(text)-1] != '\n' {
			text += "\n"
		}
		return repl.Result{Text: text, Note: note}, nil
	}
	h := hexdump.New(s.Console, a).Fit(s.Console.Width())
	_, _ = h.Write(p) // End returns the error
	return repl.Result{Printed: true}, h.End()
}

// readSize returns the SIZE of `r`, or the rest of the allocation if there is none.
func readSize(s *repl.Shell, c *repl.Call, a message.Addr) (uint64, error) {
	if len(c.Args) > 1 {
		return repl.ParseSize(c.Args[1].Text, "a read")
	}
	x, err := lookup(s, c, a)
	return x.Size - uint64(a-x.Address), err
}

// readEncoded reads for JSON and CSV: the bytes as base64.
func readEncoded(s *repl.Shell, c *repl.Call, a message.Addr, size uint64) (repl.Result, error) {
	sp := &format.Spool{}
	_, _ = io.WriteString(sp, `"`)
	enc := base64.NewEncoder(base64.StdEncoding, sp)
	err := readParts(s, c, a, size, writeTo(enc))
	if err == nil {
		err = enc.Close()
	}
	if err == nil {
		_, err = io.WriteString(sp, `"`)
	}
	if err != nil {
		sp.Close()
		return repl.Result{}, err
	}
	return repl.Result{Fields: []repl.Field{{"address", a}, {"size", size}, {"data", sp}}}, nil
}

// readFile reads from the address to the end of the allocation, or SIZE bytes, into a file.
func readFile(s *repl.Shell, c *repl.Call, a message.Addr) (repl.Result, error) {
	name := c.Args[1].Text
	var size uint64
	var err error
	if len(c.Args) > 2 {
		if size, err = repl.ParseSize(c.Args[2].Text, "a read"); err != nil {
			return repl.Result{}, err
		}
	}

	x, err := lookup(s, c, a)
	if err != nil {
		return repl.Result{}, err
	}
	if size == 0 {
		size = x.Size - uint64(a-x.Address)
	}
	if err := x.Fits("read", a, size); err != nil {
		return repl.Result{}, fmt.Errorf("%w; the file was not changed", err)
	}

	err = s.SaveFile(name, userfile.Options{}, func(w io.Writer) error { return copyOut(s, c, a, w, size) })
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("read %s into %s\n", message.SizeText(size), repl.OutputName(name)),
		Fields: []repl.Field{{"address", a}, {"size", size}, {"file", name}},
	}, nil
}

// batchMemory is the Verb.Batch of `f`, `w` and `r`. It returns the request that the line will make, so that a script can send it
// together with those of its neighbors. ok is false if the line must run alone, because it is large, involves a file or a name, or
// is invalid.
func batchMemory(s *repl.Shell, c *repl.Command) (op group.Op, ok bool) {
	name := c.Verb.Name
	writesText := name == "w" && c.HasTail
	readsSize := name == "r" && len(c.Args) == 2 && c.Args[1].IsNumber()
	switch {
	case writesText, readsSize:
		size, err := repl.ParseSize(c.Args[1].Text, "")
		dataTooShort := c.HasTail && size > uint64(len(c.Tail))
		if err != nil || size > group.MaxBytes || dataTooShort {
			return op, false
		}
		op.Data = make([]byte, size) // op.Kind is group.Read, the zero value, unless it is changed below
		if c.HasTail {
			op.Kind = group.Store
			copy(op.Data, c.Tail)
		}
	case name == "f":
		op.Kind = group.Free
	default:
		return op, false
	}

	// A name is not resolved in advance, because it may be given to another allocation in the meantime.
	if base, _, _ := strings.Cut(c.Args[0].Text, "+"); message.IsName(base) {
		return op, false
	}
	var err error
	op.Address, op.Handle, err = s.ParseUnnamedAddress(c.Args[0])
	return op, err == nil
}
