package repl

import (
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func receiptVerbs() []verb {
	return []verb{
		{name: "receipt", forms: []string{"[FILE]"}, whole: true, long: true, run: (*Shell).receipt, effects: []effect{noChange},
			does:     "get a signed proof of the last change",
			more:     "Run `set receipts on` first: only later changes have receipts. If the last change has no receipt (register writes never do), `receipt` fails and explains why. With FILE, the proof is written to that file, and `dmalloc verify FILE --keys KEYS` checks it offline. Create the key file once, in advance, with `keys KEYS`, and store it outside the cluster. A write larger than 1 MiB has one receipt per part; the second is written to FILE.2, and so on. The cluster's operators cannot deny, alter or reorder an operation that has a receipt without detection. They can refuse service, and they can show different histories to clients that never compare them; `dmalloc witness` makes that comparison.",
			examples: []string{"receipt", "receipt hello.tlog-proof"}},
		{name: keysVerb, forms: []string{"[FILE]"}, whole: true, run: (*Shell).publicKeys, effects: []effect{noChange},
			does:     "print the public keys for verifying receipts",
			more:     "With FILE, the keys are written to that file. `dmalloc verify` and `dmalloc witness` read it with --keys.",
			examples: []string{keysVerb, "keys keys.txt"}},
	}
}

// receipt is `receipt [FILE]`.
func (s *Shell) receipt(c *call) (result, error) {
	if len(c.args) > 0 {
		if _, err := c.fileWord(0); err != nil {
			return result{}, err
		}
	}
	if s.unproved != "" {
		return result{}, message.Errorf(message.Missing, "%s", s.unproved)
	}
	if len(s.proved) == 0 {
		return result{}, message.Errorf(message.Missing, "no change in this session has a receipt; run `set receipts on` before making the change")
	}
	type proof struct {
		client.Receipt
		Name string `json:"name,omitempty"` // of the file that it was written to
		Text string `json:"file"`
	}
	var all []proof
	r := result{}
	for i, id := range s.proved {
		c.meter.set("%d of %d", i, len(s.proved))
		ctx, done := c.once()
		x, err := s.receiptsHeap().Receipt(ctx, id)
		done()
		if err != nil {
			return result{}, err
		}
		p := proof{Receipt: x, Text: string(x.File)}
		if len(c.args) > 0 {
			if p.Name = c.args[0].text; i > 0 {
				p.Name = fmt.Sprintf("%s.%d", p.Name, i+1)
			}
			if err := userfile.WriteSynced(p.Name, x.File); err != nil {
				return result{}, err
			}
		}
		all = append(all, p)
		r.text += x.Says + "\n"
	}
	if len(c.args) == 0 {
		r.note = "`receipt FILE` writes the proof to a file, and `dmalloc verify FILE --keys KEYS` checks it"
	}
	r.fields = []field{{"receipts", all}}
	return r, nil
}

// publicKeys is `keys [FILE]`.
func (s *Shell) publicKeys(c *call) (result, error) {
	keys, err := s.receiptsHeap().Keys(c.ctx)
	if err != nil {
		return result{}, err
	}
	if len(c.args) == 0 {
		return result{text: string(keys), fields: []field{{keysVerb, string(keys)}}}, nil
	}
	name, err := c.fileWord(0)
	if err != nil {
		return result{}, err
	}
	if !strings.Contains(name, "/") && s.tableNow(c, name) != nil {
		if err := c.notAFile(c.args[0], "`kv ls "+name+"` lists the keys of that table"); err != nil {
			return result{}, err
		}
	}
	if err := userfile.WriteSynced(name, keys); err != nil {
		return result{}, err
	}
	return result{text: "wrote the keys to " + format.Escape(name, false) + "; keep a copy where the cluster's operators cannot modify it\n", fields: []field{{keysVerb, string(keys)}, {"name", name}}}, nil
}
