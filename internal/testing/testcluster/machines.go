package testcluster

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing/synctest"
	"time"

	"dmalloc/election"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/server/leases/holder"
	"dmalloc/internal/server/snapshots/salvage"
	"dmalloc/internal/testing/memnet"
	"dmalloc/message"
	"dmalloc/node"
)

// Each node has a host of its own, so all use the same ports.
const nodePort, httpPort = 7000, 8000

// machine is where a node runs, or has run last.
type machine struct {
	host *memnet.Host // nil over TCP
	disk *powerfs.Disk
}

// Host returns the host of a node, for injecting network faults.
func (c *Cluster) Host(id message.NodeID) *memnet.Host { return c.machines[id].host }

// Kill ends nodes at one instant, as SIGKILL does: they write and send nothing more, and their connections are closed.
func (c *Cluster) Kill(ids ...message.NodeID) {
	c.T.Helper()
	c.crash(ids, func(m *machine, _ string) error {
		m.host.Kill()
		return nil
	})
}

// PowerOff is like Kill, but the nodes also lose a random part of what they have not synced, and their connections stay half-open.
func (c *Cluster) PowerOff(random *rand.Rand, ids ...message.NodeID) {
	c.T.Helper()
	c.crash(ids, func(m *machine, image string) error {
		// FailCopy drops or tears the unsynced writes in the image. The files of preallocated runs need a step of their own.
		err := errors.Join(m.disk.FailCopy(image, random), holder.TruncateRunFiles(image))
		m.host.PowerOff()
		return err
	})
}

// crash ends nodes without letting any of their shutdown take effect. Goroutines cannot be killed, so it takes these steps:
//
//  1. It copies each data directory while nothing runs. The copy is the node's crash image.
//  2. It calls cut for each node, which disconnects the node and may damage the image.
//  3. It stops the nodes normally, and replaces their directories with the images.
func (c *Cluster) crash(ids []message.NodeID, cut func(m *machine, image string) error) {
	c.T.Helper()
	image := func(id message.NodeID) string { return c.Dir(id) + ".crashed" }
	synctest.Wait() // returns when all other goroutines are blocked
	for _, id := range ids {
		c.check(copyDir(image(id), c.Dir(id)))
	}
	for _, id := range ids {
		c.check(cut(c.machines[id], image(id)))
	}
	for _, id := range ids {
		c.Stop(id)
		c.check(errors.Join(os.RemoveAll(c.Dir(id)), os.Rename(image(id), c.Dir(id))))
	}
}

func (c *Cluster) check(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// copyDir is os.CopyFS, but keeps the permissions.
func copyDir(to, from string) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		// Skip the temporary file of the election history, which the node may rename during the copy.
		if err != nil || entry.Name() == election.File+".tmp" {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}

		target := to + path[len(from):]
		if entry.IsDir() {
			return os.Mkdir(target, info.Mode().Perm())
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, data, info.Mode().Perm())
	})
}

// CopyFiles copies the data directory of a node, which may be running, as a disk snapshot does. The result puts the copy in place
// of the data directory, and must be called while the node is stopped.
func (c *Cluster) CopyFiles(id message.NodeID) (putBack func()) {
	c.T.Helper()
	copied := filepath.Join(Must[string](c.T)(os.MkdirTemp(c.dir, "copy")), id.String())
	synctest.Wait()
	c.check(copyDir(copied, c.Dir(id)))
	return func() {
		c.T.Helper()
		c.check(os.RemoveAll(c.Dir(id)))
		c.check(copyDir(c.Dir(id), copied))
	}
}

// Restart starts a stopped node at its old address. It does not wait for the node: see Ready.
func (c *Cluster) Restart(id message.NodeID) *node.Node {
	c.T.Helper()
	host := c.Host(id)
	host.Boot()
	n := c.StartOn(id, Must[net.Listener](c.T)(host.Listen(nodePort)))
	c.Announce()
	return n
}

// Wipe replaces the disk of a stopped node, and has a running one record that, as `revive --wipe` does. It may be repeated after an error.
func (c *Cluster) Wipe(ctx context.Context, id message.NodeID) error {
	if err := c.Heap().RPC.Change(ctx, message.RETIRE, message.Node{ID: id, Incarnation: c.wipes[id] + 1}); err != nil {
		return err
	}
	c.wipes[id]++
	return os.RemoveAll(c.Dir(id))
}

// Impostor starts a new, empty cluster at the addresses of c, whose nodes must all be stopped. Stop its nodes before restarting c's.
func (c *Cluster) Impostor() *Cluster {
	c.T.Helper()
	cfg := c.cfg
	cfg.Network = c.Network
	other := create(c.T, cfg)
	other.machines = maps.Clone(c.machines) // so that Restart uses the hosts of c
	for id := range message.NodeID(cfg.Nodes) {
		other.Restart(id)
	}
	other.AwaitStart()
	return other
}

// Salvage makes a snapshot file from the data directories of stopped nodes. It first gives them the settings that a launcher
// stores there.
func (c *Cluster) Salvage(ids ...message.NodeID) (file []byte, report *salvage.Report, err error) {
	return c.salvage("", ids)
}

// SalvageCopies is Salvage for copies of the directories, whose nodes may be running.
func (c *Cluster) SalvageCopies(ids ...message.NodeID) (file []byte, report *salvage.Report, err error) {
	synctest.Wait()
	for _, id := range ids {
		c.check(copyDir(c.Dir(id)+".copy", c.Dir(id)))
		defer os.RemoveAll(c.Dir(id) + ".copy")
	}
	return c.salvage(".copy", ids)
}

// salvage reads the data directory of each node, with suffix added to its name.
func (c *Cluster) salvage(suffix string, ids []message.NodeID) (file []byte, report *salvage.Report, err error) {
	var dirs []string
	for _, id := range ids {
		dir := c.Dir(id) + suffix
		dirs = append(dirs, dir)
		record := message.JSON(founding.Record{Settings: c.Settings})
		c.check(os.WriteFile(filepath.Join(dir, "cluster.json"), record, 0o600))
	}
	var out bytes.Buffer
	report, err = salvage.Write(&out, dirs, time.Now())
	return out.Bytes(), report, err
}
