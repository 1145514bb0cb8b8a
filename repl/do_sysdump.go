package repl

import (
	"fmt"
	"io"

	"dmalloc/internal/lab/sysdump"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func sysdumpVerb() verb {
	return verb{name: "sysdump", forms: []string{"FILE"}, run: (*Shell).sysdump, effects: []effect{noChange}, long: true,
		does:     "collect diagnostics from all nodes in an archive",
		more:     "The archive (.tar.gz) contains each node's status, logs, tables, metrics and goroutine stacks, but no heap data or secrets. The command works without a quorum. It queries all nodes concurrently and waits up to 5 s for each. The file problems.txt in the archive lists anything that could not be collected.",
		examples: []string{"sysdump cluster.tar.gz"}}
}

// sysdump writes an archive of what the cluster says of itself.
func (s *Shell) sysdump(c *call) (result, error) {
	name := c.args[0].text
	var sum sysdump.Summary
	err := userfile.ReplacePrivate(name, func(w io.Writer) (err error) {
		sum, err = sysdump.Write(c.ctx, s.adminHeap(), w, sysdump.Options{Now: s.now(), Version: s.opt.Version, Progress: func(text string) { c.meter.set("%s", text) }})
		return err
	})
	if err != nil {
		return result{}, err
	}
	return dumped(name, sum), nil
}

// dumped says what came together.
func dumped(name string, sum sysdump.Summary) result {
	r := result{fields: []field{{"file", name}, {"files", sum.Files}, {"size", sum.Bytes}, {"nodes", sum.Nodes}, {"silent", sum.Silent}, {"problems", format.NonNil(sum.Problems)}},
		text: fmt.Sprintf("%s from %s in %s\n", format.Count(sum.Files, "file"), format.Count(sum.Nodes, "node"), format.Escape(name, false))}
	switch {
	case sum.Nodes == 0:
		r.note = "no node responded; the archive contains only this shell's information"
	case len(sum.Problems) > 0:
		r.note = fmt.Sprintf("%s could not be collected (see problems.txt in the archive): %s", format.Count(len(sum.Problems), "item"), message.Quote(sum.Problems[0]))
	}
	return r
}
