package peer

import (
	"context"
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

// Workloads that synchronize documents to a local copy in a file.
const (
	SyncFirst = "first sync"
	SyncNext  = "next sync" // with nothing new

	SyncedDocuments = 10_000
	SyncedSize      = 3000 // bytes of each
)

// The PouchDB script, and the manifest and lock file from which npm installs its dependencies.
//
//go:embed pouchdb/package.json pouchdb/package-lock.json pouchdb/sync.js
var pouchFiles embed.FS

const (
	pouchVersion = "9.0.0"
	syncedSpace  = "synced-documents" // name of the namespace
	syncedRows   = 10                 // entries of a document
	fillAtOnce   = 64                 // concurrent puts of FillDocuments
	installLimit = 5 * time.Minute
)

// pouchVersionOf ignores the output of npm --version, because the version of interest is that of PouchDB, which is pinned.
func pouchVersionOf(string) string { return pouchVersion }

// launchPouch installs PouchDB into the directory of the server, and starts it.
func launchPouch(s *Server, _ Config) error {
	files, _ := fs.Sub(pouchFiles, "pouchdb") // it fails only for an invalid path
	if err := os.CopyFS(s.dir, files); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), installLimit)
	defer cancel()
	install := Command(ctx, "npm", "ci", "--no-audit", "--no-fund", "--loglevel=error")
	if _, err := Output(ctx, install, s.dir); err != nil {
		return fmt.Errorf("npm ci: %w", err)
	}

	address, err := raw.FreeAddresses(1)
	if err != nil {
		return err
	}
	s.Addresses = address
	_, port, _ := net.SplitHostPort(address[0])
	// The program node is Node.js.
	return s.run("pouchdb", "node", filepath.Join(s.dir, "sync.js"), "serve", port, fmt.Sprint(SyncedDocuments), fmt.Sprint(SyncedSize))
}

// readyPouch succeeds once the server listens, which it does only after storing all documents.
func readyPouch(ctx context.Context, s *Server) error {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", s.Addresses[0])
	if err != nil {
		return err
	}
	return c.Close()
}

// Sync times the replication of all PouchDB documents into a new database, and then a second replication with no changes.
func (s *Server) Sync(ctx context.Context) (first, next time.Duration, err error) {
	if s.kind.name != PouchDB {
		return 0, 0, message.Errorf(message.Unsupported, "%s does not support documents", s.kind.name)
	}
	dir, err := os.MkdirTemp(s.dir, "copy-")
	if err != nil {
		return 0, 0, err
	}
	defer os.RemoveAll(dir)

	cmd := Command(ctx, "node", filepath.Join(s.dir, "sync.js"), "copy", "http://"+s.Addresses[0], dir)
	out, err := Output(ctx, cmd, s.dir)
	if err != nil {
		return 0, 0, fmt.Errorf("replicate PouchDB documents: %w", err)
	}

	var took struct{ First, Next float64 }
	if err := json.Unmarshal(out, &took); err != nil {
		return 0, 0, fmt.Errorf("unexpected output from PouchDB replication: %.200q: %w", out, err)
	}
	seconds := func(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }
	return seconds(took.First), seconds(took.Next), nil
}

// FillDocuments stores the equivalent of PouchDB's documents in a heap.
func FillDocuments(ctx context.Context, h *client.Heap) error {
	if _, err := h.MakeNamespace(ctx, syncedSpace, message.Pager{}); err != nil {
		return err
	}
	const entryOverhead = 40 // approximate bytes of an entry besides its text
	text := make([]byte, SyncedSize/syncedRows-entryOverhead)
	return bench.ForEach(fillAtOnce, SyncedDocuments, func(i int) error {
		_, err := h.PutDocument(ctx, fmt.Sprintf("%s/d%d", syncedSpace, i+1), documentOf(syncedRows, text), client.AnyVersion)
		return err
	})
}

// syncCopy times the synchronization of all documents into a new file. For SyncNext, it times a second synchronization instead.
func syncCopy(ctx context.Context, o *Order, conns []Conn) (Result, error) {
	h, ok := conns[0].(*client.Conn)
	if !ok {
		return Result{}, message.Errorf(message.Unsupported, "this peer does not support documents")
	}
	dir, err := os.MkdirTemp(o.Dir, "copy-")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)

	took, err := syncOnce(ctx, h, dir)
	if err == nil && o.Work == SyncNext {
		took, err = syncOnce(ctx, h, dir)
	}
	return Result{Count: 1, P50: float64(took.Microseconds())}, err // a single measurement is its own median
}

// syncOnce times opening the local copy in dir, which it creates if necessary, and synchronizing it.
func syncOnce(ctx context.Context, h *client.Conn, dir string) (time.Duration, error) {
	begin := time.Now()
	c, err := copy.Open(ctx, filepath.Join(dir, "documents.copy"), h.Heap, copy.Options{})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := c.Watch(syncedSpace + "/"); err != nil { // selects all documents of the namespace for the copy
		return 0, err
	}
	if err := c.Sync(ctx); err != nil {
		return 0, err
	}
	took := time.Since(begin)

	if n := len(c.Names()); n != SyncedDocuments {
		return 0, message.Errorf(message.Internal, "the local copy has %d documents; expected %d", n, SyncedDocuments)
	}
	return took, nil
}
