package memory

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"strconv"

	"dmalloc/client"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func dumpVerb() repl.Verb {
	return repl.Verb{
		Name:    "d",
		Aliases: []string{"dump"},
		Forms:   []string{"ADDRESS [FILE]", "net"},
		Run:     dump,
		Sets:    repl.Always(repl.LastAddress),
		Effects: []repl.Effect{repl.NoChange},
		Long:    true,
		Does:    "dump allocations in hex and text",
		Each: []string{
			"dump the allocation that contains ADDRESS",
			"dump all allocations",
		},
		More:     "Repeated lines are shown as a single *. With FILE, the dump is written to that file.",
		Brief:    "Repeated lines are shown as a single *. With FILE, the dump is written to that file.",
		Examples: []string{"d 0x500000001000", "d _ dump.txt", "d net"},
	}
}

// dump is `d ADDRESS [FILE]` and `d net`.
func dump(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Args[0].Text == "net" && !c.Args[0].Quoted {
		return repl.Partial(dumpAll)(s, c)
	}
	if c.Args[0].IsLastAddress() {
		s.KeepReference() // a failure need not unset `_`, because success would leave it in the same allocation
	}

	a, err := s.ParseAddress(c, c.Args[0])
	if err != nil {
		return repl.Result{}, err
	}
	found, err := lookup(s, c, a)
	if err != nil {
		return repl.Result{}, err
	}
	x := dumped{Allocation: found}
	s.SetLast(x.HandleOrAddress())

	if len(c.Args) > 1 {
		return dumpToFile(s, c, x)
	}

	switch s.Output {
	case "table":
		return repl.Result{Printed: true}, dumpText(s, c, s.Console, s.Console.Width(), x)
	case "csv":
		if _, err := io.WriteString(s.Console, dumpHeader); err != nil {
			return repl.Result{}, err
		}
		return repl.Result{Printed: true}, dumpCSV(s, c, x)
	}

	// The output is JSON.
	sp := &format.Spool{}
	if err := dumpData(s, c, sp, x); err != nil {
		sp.Close()
		return repl.Result{}, err
	}
	return repl.Result{Fields: []repl.Field{
		{"address", x.Address},
		{"size", x.Size},
		{"blocks", format.Blocks(x.Allocation)},
		{"data", sp},
	}}, nil
}

// dumpToFile is `d ADDRESS FILE`.
func dumpToFile(s *repl.Shell, c *repl.Call, x dumped) (repl.Result, error) {
	name, err := c.FileArg(1)
	if err != nil {
		return repl.Result{}, err
	}
	write := func(w io.Writer) error { return dumpText(s, c, w, 0, x) }
	if err := s.SaveFile(name, userfile.Options{}, write); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("dumped %s at %s into %s\n", message.SizeText(x.Size), x.Address, repl.OutputName(name)),
		Fields: []repl.Field{{"address", x.Address}, {"size", x.Size}, {"file", name}},
	}, nil
}

// dumpAll dumps every allocation in the order of addresses.
func dumpAll(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	n := 0
	sp := &format.Spool{} // used by JSON only
	if s.Output == "csv" {
		if _, err := io.WriteString(s.Console, dumpHeader); err != nil {
			return repl.Result{}, err
		}
	}

	err := eachDumped(s, c, func(x dumped) error {
		n++
		s.SetListed(x.HandleOrAddress())
		switch s.Output {
		case "json":
			return dumpArrayElement(s, c, sp, x, n == 1)
		case "csv":
			return dumpCSV(s, c, x)
		}
		if n > 1 {
			_, _ = io.WriteString(s.Console, "\n")
		}
		return dumpText(s, c, s.Console, s.Console.Width(), x)
	})
	if err != nil {
		sp.Close()
		return repl.Result{}, err
	}

	if s.Output == "json" {
		if n == 0 {
			_, _ = io.WriteString(sp, "[")
		}
		_, err = io.WriteString(sp, "]")
		return repl.Result{Fields: []repl.Field{{"allocations", sp}}}, err
	}
	return repl.Result{Printed: true, Note: dumpedNote(s, c, n)}, nil
}

// dumpedNote counts the allocations of `d net`. At a terminal, it also says why `t` may show more of them.
func dumpedNote(s *repl.Shell, c *repl.Call, n int) string {
	count := plural.Count(n, "allocation")
	incomplete := listing.From(c.Ctx).Err() != nil
	if incomplete && s.ForPeople() {
		return count + " dumped; those in an unavailable company cannot be read, but `t` lists the last known ones"
	}
	return count + totalScope(c)
}

// dumpArrayElement appends an allocation to a JSON array. The first element also opens the array.
func dumpArrayElement(s *repl.Shell, c *repl.Call, w io.Writer, x dumped, first bool) error {
	lead := byte(',')
	if first {
		lead = '['
	}
	address := format.JSON(x.Address)
	blocks := format.JSON(format.Blocks(x.Allocation))
	_, _ = fmt.Fprintf(w, `%c{"address":%s,"size":%d,"blocks":%s,"data":`, lead, address, x.Size, blocks)

	if err := dumpData(s, c, w, x); err != nil {
		return err
	}
	_, err := io.WriteString(w, "}")
	return err
}

// dumped is an allocation to dump.
type dumped struct {
	message.Allocation
	data []byte // nil if it has not been read yet
}

// read passes the allocation's bytes to do, part by part.
func (x dumped) read(s *repl.Shell, c *repl.Call, do func([]byte) error) error {
	if x.data != nil {
		return do(x.data)
	}
	return readParts(s, c, x.Address, x.Size, do)
}

// maxBatchedSize is the largest allocation that `d net` reads in a batch. It bounds the memory for one page of allocations.
const maxBatchedSize = 16 << 10

// eachDumped calls do for every allocation. It reads the small allocations of each page in one batch.
func eachDumped(s *repl.Shell, c *repl.Call, do func(dumped) error) error {
	var (
		f        filter
		reads    []client.Range // the batch of the current page, in the order of the page
		batchErr error
		next     int // index in reads
	)
	if s.Tx == nil && !s.FromSnapshot { // their views have no batches
		f.onPage = func(page []message.Allocation) {
			reads = nil
			next = 0
			for _, x := range page {
				if x.Size <= maxBatchedSize && len(x.Blocks) <= 1 {
					reads = append(reads, client.Range{Address: x.Address, Data: make([]byte, x.Size)})
				}
			}
			batchErr = s.Options.Heap.ReadBatch(c.Ctx, reads)
		}
	}

	return eachAllocation(s, c, f, func(x message.Allocation) error {
		for _, b := range x.Blocks { // an allocation that spans companies may have been listed although one of them is down
			if len(x.Blocks) > 1 && listing.From(c.Ctx).Skip(b.Company) {
				s.Console.Say("", fmt.Sprintf("%s is not dumped: it has a block in company %s, which is unavailable", x.Address, b.Company))
				return nil
			}
		}

		inBatch := next != len(reads) && reads[next].Address == x.Address
		if !inBatch {
			return do(dumped{Allocation: x})
		}
		if err := client.ErrorAt(batchErr, next); err != nil {
			return fmt.Errorf("dump %s: %w", x.Address, s.Explain(c.Ctx, err))
		}
		data := reads[next].Data
		next++
		return do(dumped{Allocation: x, data: data})
	})
}

// dumpText writes an allocation for people. width is that of the terminal, or 0.
func dumpText(s *repl.Shell, c *repl.Call, w io.Writer, width int, x dumped) error {
	if _, err := fmt.Fprintf(w, "%s: %s, %s\n", x.Address, message.SizeText(x.Size), format.BlocksText(x.Blocks)); err != nil {
		return err
	}
	h := hexdump.New(w, x.Address).Fit(width)
	if err := x.read(s, c, writeTo(h)); err != nil {
		return fmt.Errorf("dump %s: %w", x.Address, s.Explain(c.Ctx, err))
	}
	return h.End()
}

// dumpData writes an allocation's bytes as a JSON string of base64.
func dumpData(s *repl.Shell, c *repl.Call, w io.Writer, x dumped) error {
	_, _ = io.WriteString(w, `"`)
	enc := base64.NewEncoder(base64.StdEncoding, w)
	if err := x.read(s, c, writeTo(enc)); err != nil {
		return fmt.Errorf("dump %s: %w", x.Address, s.Explain(c.Ctx, err))
	}
	if err := enc.Close(); err != nil {
		return err
	}
	_, err := io.WriteString(w, `"`)
	return err
}

const dumpHeader = "address,size,offset,hex,text\n"

// dumpCSV writes a row for every 16 bytes, which keeps the rows small enough for a spreadsheet.
func dumpCSV(s *repl.Shell, c *repl.Call, x dumped) error {
	w := format.NewCSVWriter(s.Console)
	offset := 0
	row := []string{x.Address.String(), strconv.FormatUint(x.Size, 10), "", "", ""}
	err := x.read(s, c, func(p []byte) error { // all parts but the last are multiples of a row
		for len(p) > 0 {
			part := p[:min(hexdump.PerLine, len(p))]
			p = p[len(part):]

			text := string(part)
			if !format.Printable(text, false) {
				text = ""
			}
			row[2] = strconv.Itoa(offset)
			row[3] = hex.EncodeToString(part)
			row[4] = text
			if err := w.Row(row...); err != nil {
				return err
			}
			offset += len(part)
		}
		return nil
	})

	flushErr := w.Flush()
	if err == nil {
		err = flushErr
	}
	return err
}
