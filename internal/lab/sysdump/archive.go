package sysdump

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"dmalloc/message"
)

// Options hold the metadata of a dump, and a progress callback.
type Options struct {
	Now      time.Time     // timestamp of the archive
	Version  string        // of the program that collects
	Progress func(string)  // receives progress messages; may be nil
	Timeout  time.Duration // for each node, if it is longer than NodeTime
}

// Summary describes what was collected.
type Summary struct {
	Files    int      `json:"files"`
	Bytes    int64    `json:"bytes"`  // before compression
	Nodes    int      `json:"nodes"`  // number of nodes that answered
	Silent   int      `json:"silent"` // number of nodes that did not
	Problems []string `json:"problems"`
}

// archive writes files into a compressed tar, up to maxAll bytes.
type archive struct {
	gz    *gzip.Writer
	tar   *tar.Writer
	root  string // the archive's top-level directory
	now   time.Time
	sum   Summary
	index bytes.Buffer // the list of files for index.txt
}

// Write collects everything into a .tar.gz. It returns an error only if w fails or ctx ends.
func Write(ctx context.Context, s Source, w io.Writer, o Options) (Summary, error) {
	gz := gzip.NewWriter(w)
	a := &archive{
		gz:   gz,
		tar:  tar.NewWriter(gz),
		now:  o.Now.Truncate(time.Second),
		root: "sysdump-" + o.Now.UTC().Format("20060102-150405") + "/",
	}
	say := func(format string, args ...any) {
		if o.Progress != nil {
			o.Progress(fmt.Sprintf(format, args...))
		}
	}

	say("querying the cluster")
	limit := max(o.Timeout, NodeTime)
	cluster, d := collectCluster(ctx, s, limit) // a part is the files and problems of one source; d lists the nodes
	if err := a.part(cluster); err != nil {
		return a.sum, err
	}

	err := eachNode(ctx, s, d, limit, func(p *part) error {
		say("%d of %d nodes", a.sum.Nodes+a.sum.Silent+1, len(d.Present()))
		if p.answered {
			a.sum.Nodes++
		} else {
			a.sum.Silent++
		}
		return a.part(p)
	})
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return a.sum, err
	}
	return a.sum, a.finish(o)
}

// eachNode queries the nodes concurrently, and passes their results to f in node order. At most width nodes are being queried or
// waiting for f at any time, which bounds the memory for results.
func eachNode(ctx context.Context, s Source, d *message.Directory, limit time.Duration, f func(*part) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()

	nodes := d.Present()   // all that have not left the cluster
	var parts []chan *part // of the nodes queried so far
	for i := range nodes {
		// Keep a window of width nodes queried, starting at node i.
		for _, n := range nodes[len(parts):min(i+width, len(nodes))] {
			result := make(chan *part, 1)
			parts = append(parts, result)
			tasks.Go(func() { result <- collectNode(ctx, s, d, n.ID, limit) })
		}
		p := <-parts[i]
		if err := cmp.Or(f(p), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// part writes the files of one source, and records its problems.
func (a *archive) part(p *part) error {
	for _, f := range p.files {
		if a.sum.Bytes+int64(len(f.data)) > maxAll {
			p.problems = append(p.problems, f.name+": omitted: the archive would exceed "+message.SizeText(maxAll))
			continue
		}
		if err := a.file(f.name, f.data); err != nil {
			return err
		}
	}
	a.sum.Problems = append(a.sum.Problems, p.problems...)
	return nil
}

// file writes one file, and lists it in the index.
func (a *archive) file(name string, data []byte) error {
	h := &tar.Header{
		Typeflag: tar.TypeReg,
		Name:     a.root + name,
		Mode:     0o600,
		Size:     int64(len(data)),
		ModTime:  a.now,
		Format:   tar.FormatPAX,
	}
	if err := a.tar.WriteHeader(h); err != nil {
		return fmt.Errorf("write %s to the archive: %w", name, err)
	}
	if _, err := a.tar.Write(data); err != nil {
		return fmt.Errorf("write %s to the archive: %w", name, err)
	}

	a.sum.Files++
	a.sum.Bytes += int64(len(data))
	fmt.Fprintf(&a.index, "%10d  %s\n", len(data), name)
	return nil
}

// finish adds problems.txt and index.txt, and closes the archive.
func (a *archive) finish(o Options) error {
	problems := cmp.Or(strings.Join(a.sum.Problems, "\n"), "everything was collected")
	if err := a.file("problems.txt", []byte(problems+"\n")); err != nil {
		return err
	}
	about := fmt.Sprintf("sysdump of a dmalloc cluster, taken %s by dmalloc %s\n"+
		"%d nodes responded, %d did not; see problems.txt for what is missing and why\n\n%s",
		o.Now.UTC().Format(time.RFC3339), o.Version, a.sum.Nodes, a.sum.Silent, a.index.String())
	if err := a.file("index.txt", []byte(about)); err != nil {
		return err
	}
	if err := cmp.Or(a.tar.Close(), a.gz.Close()); err != nil {
		return fmt.Errorf("close the archive: %w", err)
	}
	return nil
}
