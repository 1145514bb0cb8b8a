package receipts

import (
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/userfile"
)

func receiptVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:           "receipt",
			Forms:          []string{"[FILE]"},
			NoAbbreviation: true,
			Long:           true,
			Run:            receipt,
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "get a signed proof of the last change",
			More: "Run `set receipts on` first: only later changes have receipts. If the last change has no receipt " +
				"(register writes never do), `receipt` fails and explains why. With FILE, the proof is written to that " +
				"file, and `dmalloc verify FILE --keys KEYS` checks it offline. Create the key file once, in advance, with " +
				"`keys KEYS`, and store it outside the cluster. A write larger than 4 MiB has one receipt per part; the " +
				"second is written to FILE.2, and so on. The cluster's operators cannot deny, alter or reorder an " +
				"operation that has a receipt without detection. They can refuse service, and they can show different " +
				"histories to clients that never compare them; `dmalloc witness` makes that comparison.",
			Examples: []string{"receipt", "receipt hello.tlog-proof"},
		},
		{
			Name:           repl.KeysVerb,
			Forms:          []string{"[FILE]"},
			NoAbbreviation: true,
			Run:            publicKeys,
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "print the public keys for verifying receipts",
			More:           "With FILE, the keys are written to that file. `dmalloc verify` and `dmalloc witness` read it with --keys.",
			Examples:       []string{repl.KeysVerb, "keys keys.txt"},
		},
	}
}

// receipt is `receipt [FILE]`.
func receipt(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if len(c.Args) > 0 { // check the file name before anything is fetched
		if _, err := c.FileArg(0); err != nil {
			return repl.Result{}, err
		}
	}
	if s.NoReceipt != "" { // it says why the last change has no receipt
		return repl.Result{}, message.Errorf(message.Missing, "%s", s.NoReceipt)
	}
	if len(s.Receipts) == 0 {
		return repl.Result{}, message.Errorf(message.Missing,
			"no change in this session has a receipt; run `set receipts on` before making the change")
	}
	if len(s.Receipts) > 1 && len(c.Args) > 0 && userfile.IsStream(c.Args[0].Text) {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"the last change has %d receipts, and each needs a file of its own; name a regular file", len(s.Receipts))
	}

	type proof struct {
		client.Receipt
		Name string `json:"name,omitempty"` // of the file that it was written to
		Text string `json:"file"`           // the contents of that file
	}
	var all []proof
	r := repl.Result{}
	for i, id := range s.Receipts { // a large write has one receipt for each part
		c.Progress.Set("%d of %d", i, len(s.Receipts))
		ctx, cancel := c.RequestContext()
		x, err := s.Options.Heap.Receipt(ctx, id)
		cancel()
		if err != nil {
			return repl.Result{}, err
		}

		p := proof{Receipt: x, Text: string(x.File)}
		if len(c.Args) > 0 {
			p.Name = c.Args[0].Text
			if i > 0 {
				p.Name = fmt.Sprintf("%s.%d", p.Name, i+1)
			}
			if err := s.SaveFile(p.Name, userfile.Options{Sync: true}, userfile.Bytes(x.File)); err != nil {
				return repl.Result{}, err
			}
		}
		all = append(all, p)
		r.Text += x.Says + "\n" // what the receipt proves, in words
	}

	if len(c.Args) == 0 {
		r.Note = "`receipt FILE` writes the proof to a file, and `dmalloc verify FILE --keys KEYS` checks it"
	}
	r.Fields = []repl.Field{{"receipts", all}}
	return r, nil
}

// publicKeys is `keys [FILE]`.
func publicKeys(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	keys, err := s.Options.Heap.Keys(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	if len(c.Args) == 0 {
		return repl.Result{Text: string(keys), Fields: []repl.Field{{repl.KeysVerb, string(keys)}}}, nil
	}

	name, err := c.FileArg(0)
	if err != nil {
		return repl.Result{}, err
	}
	// The user may have meant to list the keys of a table.
	if !strings.Contains(name, "/") && s.QuickTable(c, name) != nil {
		if err := c.NotAFile(c.Args[0], "`kv ls "+name+"` lists the keys of that table"); err != nil {
			return repl.Result{}, err
		}
	}

	if err := s.SaveFile(name, userfile.Options{Access: userfile.Public, Sync: true}, userfile.Bytes(keys)); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   "wrote the keys to " + repl.OutputName(name) + "; keep a copy where the cluster's operators cannot modify it\n",
		Fields: []repl.Field{{repl.KeysVerb, string(keys)}, {"name", name}},
	}, nil
}
