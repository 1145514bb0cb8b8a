package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"dmalloc/client"
	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/dmalloc-bench/internal/plain"
	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

// bulk runs a file transfer task, and returns the time from the start of its process to its exit. On dmalloc, that
// process is the shell, which uploads the file to the heap or downloads it. The baselines copy the file on the disk,
// or receive it over TCP.
func (c *Comparison) bulk(ctx context.Context, t compare.Task) (took time.Duration, err error) {
	// Create the input file on first use, and bring it into the page cache.
	if c.file == "" {
		name := filepath.Join(c.dir, "file")
		if err := fill(name, c.cfg.Size); err != nil {
			return 0, err
		}
		c.file = name
	}
	if err := readThrough(c.file); err != nil {
		return 0, err
	}

	copies, err := os.MkdirTemp(c.dir, "copies-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(copies) // not timed
	if t.Peer == peer.Heap {
		if t.Work == compare.Upload {
			return c.upload(ctx)
		}
		return c.download(ctx, filepath.Join(copies, "read"))
	}

	// The baselines, which use only the disk or the network, run in a client process.
	o := peer.Order{
		Peer:     t.Peer,
		Work:     t.Work,
		Replicas: c.cfg.Replicas,
		Size:     t.Size,
		Dir:      copies,
		File:     c.file,
	}
	if t.Peer == peer.TCP {
		address, stop, err := plain.Send(c.file)
		if err != nil {
			return 0, err
		}
		defer stop()
		o.Addresses = []string{address}
		o.File = "" // File is now where the client stores what it receives; without one, it discards the data
		if t.Work == compare.Download {
			o.File = filepath.Join(copies, "read")
		}
	}

	begin := time.Now()
	_, err = c.client(ctx, o) // runs the order in a child process
	took = time.Since(begin)
	if err == nil && o.Peer == peer.TCP && o.File != "" {
		err = compareFiles(c.file, o.File)
	}
	return took, err
}

// shell runs commands in a new `dmalloc shell` process.
func (c *Comparison) shell(ctx context.Context, lines string) (out []byte, took time.Duration, err error) {
	begin := time.Now()
	out, err = c.dmalloc(ctx, c.dir, "shell", "--connect", c.addresses(peer.Heap)[0], "-o", "json", "--timeout", "10m", "-c", lines)
	return out, time.Since(begin), err
}

// unload frees the allocation that holds the uploaded file, if there is one. The file would otherwise fill a company.
func (c *Comparison) unload(ctx context.Context) error {
	if c.fileAt != 0 {
		if err := c.heaps[peer.Heap].Heap().Free(ctx, c.fileAt); err != nil {
			return fmt.Errorf("free the last file: %w", err)
		}
		c.fileAt = 0
	}
	return nil
}

// upload times writing the file to the heap, and keeps the allocation for download.
func (c *Comparison) upload(ctx context.Context) (time.Duration, error) {
	at, took, err := c.put(ctx, c.file, c.cfg.Size)
	c.fileAt = at
	return took, err
}

// put writes a file of the comparison's directory into a new allocation, through the shell. It returns the allocation's address
// and the time that the shell took.
func (c *Comparison) put(ctx context.Context, name string, size uint64) (message.Addr, time.Duration, error) {
	out, took, err := c.shell(ctx, fmt.Sprintf("m %d; w _ ./%s", size, filepath.Base(name))) // _ is the new allocation
	if err != nil {
		return 0, 0, err
	}

	var first struct { // the output of the first command, m
		Address message.Addr `json:"address"`
	}
	if err := json.NewDecoder(bytes.NewReader(out)).Decode(&first); err != nil {
		return 0, 0, fmt.Errorf("unexpected output from the shell: %q: %w", out, err)
	}
	return first.Address, took, nil
}

// download times reading the file from the heap into the file to, and then verifies that copy.
func (c *Comparison) download(ctx context.Context, to string) (time.Duration, error) {
	if c.fileAt == 0 {
		if _, err := c.upload(ctx); err != nil {
			return 0, err
		}
	}
	_, took, err := c.shell(ctx, fmt.Sprintf(`r %s "%s"`, c.fileAt, to))
	if err != nil {
		return 0, err
	}
	return took, compareFiles(c.file, to)
}

// compareFiles returns an error unless two files have the same contents.
func compareFiles(name, other string) error {
	a, err := os.Open(name)
	if err != nil {
		return err
	}
	defer a.Close()
	b, err := os.Open(other)
	if err != nil {
		return err
	}
	defer b.Close()

	const step = 1 << 20
	p := make([]byte, step)
	q := make([]byte, step)
	for {
		n, err := io.ReadFull(a, p)
		m, _ := io.ReadFull(b, q)
		if !bytes.Equal(p[:n], q[:m]) {
			return fmt.Errorf("the file that was read differs from the one that was written")
		}
		if err != nil {
			return nil // both are at their end, or they would differ
		}
	}
}

// failover kills a system's leader once, and measures the time until the next write is acknowledged.
func (c *Comparison) failover(ctx context.Context, t compare.Task) (time.Duration, error) {
	if t.Peer != peer.Heap {
		return c.servers[t.Peer].Failover(ctx)
	}
	// Use a new client. The launcher's own client has an advantage, because the launcher tells it which node was killed.
	conn, err := client.Dial(ctx, c.addresses(peer.Heap)[0])
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	row, err := bench.Failover(ctx, conn.Heap, c.heaps[peer.Heap], 1) // one round
	return time.Duration(row.Max * float64(time.Microsecond)), err
}

// nextEvent kills a system's leader, and measures the time until a watcher on another node is notified of a change.
func (c *Comparison) nextEvent(ctx context.Context, t compare.Task) (time.Duration, error) {
	heap := c.heaps[t.Peer]
	if heap == nil { // the peer is not dmalloc
		return c.servers[t.Peer].NextEvent(ctx)
	}
	leader, err := bench.Leader(ctx, heap.Heap(), message.CompanyID(1).Base()) // there is one company, which has all documents
	if err != nil {
		return 0, err
	}

	var others []peer.Conn
	for _, n := range heap.Directory().Present() {
		if n.ID == leader || len(others) == 2 { // one writes, and one watches
			continue
		}
		conn, err := client.Dial(ctx, n.Address)
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		others = append(others, conn)
	}

	took, err := peer.NextEvent(ctx, others, func() error { return heap.Kill(ctx, leader) })
	if err != nil {
		return 0, err
	}
	return took, heap.Revive(ctx, leader, false, func(string) {}) // false keeps its files; the func ignores its progress
}

// fill creates a file of incompressible data.
func fill(name string, bytes uint64) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := io.CopyN(f, rand.NewChaCha8([32]byte{1}), int64(bytes)); err != nil {
		return err
	}
	return f.Sync() // otherwise writeback would disturb a measurement
}

// readThrough brings a file into the page cache. Other rows may have evicted it, and a transfer would then wait for the disk.
func readThrough(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, f)
	return err
}
