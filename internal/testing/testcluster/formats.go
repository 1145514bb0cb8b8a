package testcluster

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// Format creates the cluster in the given data format, which decides how its first directory is computed. The cluster does not
// stay in that format. It has at least message.PreviousFormat when its nodes are ready, and soon after that the newest one that
// all of them support: see Config.Supports.
func Format(format int) Option { return func(s *message.Settings) { s.Version = format } }

// AwaitFormat waits until every running node knows that the cluster has the given format.
func (c *Cluster) AwaitFormat(format int) {
	c.T.Helper()
	for id, n := range c.Nodes {
		c.Wait(fmt.Sprintf("format %d on node %s", format, id), func() bool {
			d, err := n.Heap().Decided(c.T.Context())
			return err == nil && d.Format() == format
		})
	}
}

// Open starts a cluster of one node from a .tar.gz file of that node's data directory, and waits until the format has risen to
// the latest. It is for states that only an old release could produce. It skips the test under -short.
func Open(t testing.TB, archive string) *API {
	t.Helper()
	slow.Skip(t)
	c := create(t, Config{Nodes: 1, HTTP: true})
	c.check(extract(c.Dir(0), archive))

	var stored struct{ Settings message.Settings }
	record := Must[[]byte](t)(os.ReadFile(filepath.Join(c.Dir(0), "cluster.json")))
	c.check(json.Unmarshal(record, &stored))
	c.Settings = stored.Settings

	c.StartOn(0, c.Listen())
	c.AwaitStart()
	c.AwaitFormat(message.LatestFormat)
	return c.API()
}

// extract unpacks a .tar.gz file of directories and regular files.
func extract(dir, archive string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	if err != nil {
		return err
	}

	entries := tar.NewReader(unzipped)
	for {
		entry, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := extractEntry(filepath.Join(dir, entry.Name), entry, entries); err != nil {
			return err
		}
	}
}

func extractEntry(path string, entry *tar.Header, content io.Reader) error {
	mode := entry.FileInfo().Mode()
	if mode.IsDir() {
		return os.MkdirAll(path, mode.Perm())
	}
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, mode.Perm())
}
