package launcher

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"dmalloc/election"
	"dmalloc/message"
)

const maxFlips = 8 // bits flipped per request; fewer if the same bit is drawn twice

// corrupt flips bits in the files of a node that is not running.
func (h *hostAgent) corrupt(req agentRequest) (agentReport, error) {
	if c := h.nodes[req.Node]; c != nil && c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyAlive, "node %s is running in %s; kill it first", req.Node, req.Dir)
	}

	targets, err := corruptibleFiles(req.Dir)
	if err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot read the files of node %s: %v", req.Node, err)
	}
	if len(targets) == 0 {
		return agentReport{}, message.Errorf(message.InvalidArgument, "node %s has no files to corrupt in %s", req.Node, req.Dir)
	}

	flips := chooseFlips(targets, req.Seed)
	for _, f := range flips {
		if err := flip(filepath.Join(req.Dir, f.File), f.Offset, f.Bit); err != nil {
			return agentReport{}, message.Errorf(message.InvalidArgument, "cannot modify %s of node %s: %v", f.File, req.Node, err)
		}
	}
	return agentReport{Flips: flips}, nil
}

// targetFile is a file that may be corrupted. size excludes trailing zeros, which may be preallocated space.
type targetFile struct {
	name string
	size int64
}

// isStore reports whether a name in a node's directory belongs to its store of snapshots or of receipts. Those are not corrupted,
// because a node starts without them and repairs them from other nodes.
func isStore(name string) bool {
	store, _, _ := strings.Cut(name, ".")
	return store == "snapshots" || store == "receipts"
}

// corruptibleFiles lists a node's data files in name order. It skips those stores, system files, lock files, empty files, the
// copy of cluster.json and the election history, without which a node starts.
func corruptibleFiles(dir string) (all []targetFile, err error) {
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			// A foreign directory belongs to the system, or holds the files of an earlier incarnation.
			skip := path != dir && (isStore(e.Name()) || isForeign(dir, e.Name()))
			if skip {
				return fs.SkipDir
			}
		}
		if !isCorruptible(dir, path, e) {
			return nil
		}

		size, err := usedSize(path)
		if err != nil || size == 0 {
			return err
		}

		name, err := filepath.Rel(dir, path)
		all = append(all, targetFile{name, size})
		return err
	})
	return all, err
}

// isCorruptible reports whether the entry at path, in the node directory dir, is a data file that the node depends on.
func isCorruptible(dir, path string, e fs.DirEntry) bool {
	name := e.Name()
	if isSystemFile(name) || isStore(name) || !e.Type().IsRegular() {
		return false
	}
	if path == filepath.Join(dir, clusterFile) || strings.HasPrefix(name, election.File) { // the node can start without these
		return false
	}
	extension := strings.TrimPrefix(filepath.Ext(name), ".")
	isLock := strings.EqualFold(extension, "lock") || strings.EqualFold(name, "lock")
	return !isLock
}

// usedSize returns the length of a file without its trailing zeros.
func usedSize(path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}

	// Read backward, to the last byte that is not zero.
	buf := make([]byte, 1<<16)
	for end > 0 {
		n := min(end, int64(len(buf)))
		if _, err := f.ReadAt(buf[:n], end-n); err != nil {
			return 0, err
		}
		if left := len(bytes.TrimRight(buf[:n], "\x00")); left > 0 {
			return end - n + int64(left), nil
		}
		end -= n
	}
	return 0, nil
}

// chooseFlips picks bits deterministically from a seed, weighting files by size. The first bit is in the first half of the
// largest file, because damage to only the last record of a log would look like a torn write.
func chooseFlips(targets []targetFile, seed uint64) []message.Flip {
	rng := rand.New(rand.NewPCG(seed, seed))
	var total int64
	var largest int // an index into targets
	for i, t := range targets {
		if t.size > targets[largest].size {
			largest = i
		}
		total += t.size
	}

	seen := map[message.Flip]bool{} // flipping a bit twice would restore it
	var all []message.Flip
	add := func(t targetFile, at int64) {
		f := message.Flip{File: t.name, Offset: at, Bit: rng.IntN(8)}
		if !seen[f] {
			seen[f] = true
			all = append(all, f)
		}
	}

	add(targets[largest], rng.Int64N((targets[largest].size+1)/2))
	for range maxFlips - 1 {
		// Draw an offset into the concatenation of all files, and find the file that contains it.
		at := rng.Int64N(total)
		for _, t := range targets {
			if at < t.size {
				add(t, at)
				break
			}
			at -= t.size
		}
	}
	return all
}

// flip inverts one bit of a file and syncs the file.
func flip(path string, offset int64, bit int) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}

	var b [1]byte
	_, err = f.ReadAt(b[:], offset)
	if err == nil {
		b[0] ^= 1 << bit
		_, err = f.WriteAt(b[:], offset)
	}
	return errors.Join(err, f.Sync(), f.Close())
}
