package admin

import (
	"fmt"
	"io"
	"strings"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/lab/sysdump"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func sysdumpVerb() repl.Verb {
	return repl.Verb{
		Name:    "sysdump",
		Forms:   []string{"FILE"},
		Run:     writeSysdump,
		Effects: []repl.Effect{repl.NoChange},
		Long:    true,
		Does:    "collect diagnostics from all nodes in an archive",
		More: "FILE is written as a .tar.gz archive. The command works without a quorum. It queries all nodes " +
			"concurrently and waits up to 5 s for each, or longer on a slow network. The file problems.txt in the " +
			"archive lists anything that could not be collected. " +
			strings.ReplaceAll(sysdump.Contents, "\n", " "),
		Examples: []string{"sysdump cluster.tar.gz"},
	}
}

// writeSysdump collects diagnostics in an archive.
func writeSysdump(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[0].Text
	o := sysdump.Options{
		Now:      s.Now(),
		Version:  s.Options.Version,
		Progress: func(text string) { c.Progress.Set("%s", text) },
	}
	if s.Options.AdaptTimeout != nil { // the shell's timeout follows the cluster's speed; it was not set by the user
		o.Timeout = s.Timeout
	}

	var sum sysdump.Summary
	err := s.SaveFile(name, userfile.Archive(), func(w io.Writer) (err error) {
		sum, err = sysdump.Write(c.Ctx, s.Options.Heap, w, o)
		return err
	})
	if err != nil {
		return repl.Result{}, err
	}
	return sysdumpResult(name, sum), nil
}

// sysdumpResult summarizes the archive.
func sysdumpResult(name string, sum sysdump.Summary) repl.Result {
	r := repl.Result{
		Fields: []repl.Field{
			{"file", name},
			{"files", sum.Files},
			{"size", sum.Bytes},
			{"nodes", sum.Nodes},
			{"silent", sum.Silent},
			{"problems", format.NonNil(sum.Problems)},
		},
		Text: fmt.Sprintf("%s from %s in %s\n",
			plural.Count(sum.Files, "file"), plural.Count(sum.Nodes, "node"), repl.OutputName(name)),
	}
	switch {
	case sum.Nodes == 0:
		r.Note = "no node responded; the archive contains only this shell's information"
	case len(sum.Problems) > 0:
		r.Note = fmt.Sprintf("%s could not be collected (see problems.txt in the archive): %s",
			plural.Count(len(sum.Problems), "item"), message.Quote(sum.Problems[0]))
	}
	return r
}
