package launcher

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file adds and removes nodes. Both change the directory and the launcher's own state (l.state), and the launcher may die
// between any two steps. To add a node, AddNode:
//
//  1. saves an admission, which is a host and a random key, but no node ID yet (prepareAdmission);
//  2. has the directory assign an ID to that key (Registry.Admit), and saves the ID (recordAdmission);
//  3. starts the process, and waits until it has joined (bringUp).
//
// To remove a node, the launcher:
//
//  1. checks that the others can take its data, and marks it as leaving in the directory (beginRemoval);
//  2. saves that, and polls the directory in a goroutine while the cluster moves the data away (drainNode, drain);
//  3. saves that the node is gone, and then stops its process and deletes its files (finishRemoval).
//
// In l.state, a clusterState, Added lists the nodes that were added after creation, Leaving those that are being removed, and
// Gone those that have been removed. l.leaving has the progress of each removal, which drain writes and the waiting callers read.

// history describes, for an error message, how many nodes were added and removed since creation. It returns "" if none were.
func (k *clusterState) history() string {
	foundersLeft := k.Settings.Nodes - k.removedFounders() // the original nodes that remain
	addedLeft := len(k.ids()) - foundersLeft               // the added nodes that remain
	removed := len(k.Gone)
	if addedLeft == 0 && removed == 0 {
		return ""
	}

	text := fmt.Sprintf(" (created with %d", k.Settings.Nodes)
	addedRemoved := removed - k.removedFounders()
	if added := addedLeft + addedRemoved; added > 0 {
		text += fmt.Sprintf(", %d added", added)
	}
	if removed > 0 {
		text += fmt.Sprintf(", %d removed", removed)
	}
	return text + ")"
}

// removedFounders counts the original nodes that have been removed.
func (k *clusterState) removedFounders() int {
	n := 0
	for _, id := range k.Gone {
		if int(id) < len(k.Hosts) { // Hosts has one entry for each founder, and founders have the lowest IDs
			n++
		}
	}
	return n
}

// registry returns the directory's membership interface, or an error if it is not available yet.
func (l *Launcher) registry() (Registry, error) {
	if l.cfg.Registry != nil {
		if r := l.cfg.Registry(); r != nil {
			return r, nil
		}
	}
	return nil, message.Errorf(message.Unavailable, "cannot add or remove nodes while the cluster is starting; try again")
}

// AddNode registers a new node in the directory and starts it. If host is empty, it chooses one with a free slot. It returns once
// the node has joined; the companies assigned to the node move there afterward.
//
// An admission is the request for a new node ID. It carries a random key, which is saved first. If the outcome of an earlier
// admission is unknown, AddNode retries it with the same key, so that no node ID is wasted (CLUSTER10).
func (l *Launcher) AddNode(ctx context.Context, host string, progress func(string)) (client.Node, error) {
	if progress == nil {
		progress = func(string) {}
	}
	directory, err := l.registry()
	if err != nil {
		return client.Node{}, err
	}
	host, zone, err := l.cutZone(host) // the argument may be "HOST zone=NAME"
	if err != nil {
		return client.Node{}, err
	}

	l.addNodeMu.Lock()
	defer l.addNodeMu.Unlock()
	admission, err := l.prepareAdmission(host)
	if err != nil {
		return client.Node{}, err
	}
	if err := l.checkCertificate(ctx, directory, admission); err != nil {
		return client.Node{}, err
	}

	if _, err := l.ensureAgent(ctx, admission.Host); err != nil { // a host that is down must not gain a member
		return client.Node{}, err
	}

	zone = cmp.Or(zone, l.cfg.zoneOf(admission.Host))
	progress("registering the new node in the directory")
	id, err := directory.Admit(ctx, message.Node{
		ID:     message.NoNode,
		Host:   admission.Host,
		Zone:   zone,
		Key:    admission.Key,
		Memory: l.memoryOfNewNode(ctx, directory),
	})
	if err != nil {
		return client.Node{}, fmt.Errorf("admit a node: %w", err)
	}
	m, err := l.recordAdmission(id, admission)
	if err != nil {
		return client.Node{}, err
	}

	if err := l.bringUp(ctx, m, progress); err != nil {
		return client.Node{}, fmt.Errorf("node %s was admitted but has not joined yet: %w; run `revive %[1]s` to restart it, or `node remove %[1]s` to remove it",
			id, err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return client.Node{
		ID:      id,
		State:   m.state,
		Pid:     m.pid,
		Address: m.address,
		HTTP:    m.http,
		Host:    m.host,
		Zone:    zone,
	}, nil
}

// prepareAdmission returns the admission to request: an unfinished earlier one, or else a new one, which it saves first.
func (l *Launcher) prepareAdmission(host string) (addedNode, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.errIfClosing(l.closing); err != nil {
		return addedNode{}, err
	}
	if l.idLimit() >= message.MaxNodes {
		return addedNode{}, message.Errorf(message.InvalidArgument, "the cluster has used all %d node ids, and ids are never reused", message.MaxNodes)
	}

	host, err := l.chooseHost(host)
	if err != nil {
		return addedNode{}, err
	}

	// Check the addresses of the ID that the node will probably get, so that a refusal does not use up an ID.
	next := message.NodeID(l.idLimit())
	listen, httpListen, err := l.cfg.addresses(next, host, l.allLocal)
	if err == nil {
		err = l.cfg.checkExposure(listen, httpListen) // other machines must not reach it without TLS
	}
	if err != nil {
		return addedNode{}, err
	}

	if unfinished := l.state.findAdded(message.NoNode); unfinished != nil { // an admission that has no ID yet
		unfinished.Host = host
		return *unfinished, nil
	}

	var key [8]byte
	if _, err := rand.Read(key[:]); err != nil {
		return addedNode{}, fmt.Errorf("generate node key: %w", err)
	}
	a := addedNode{
		ID:   message.NoNode,
		Host: host,
		Key:  binary.LittleEndian.Uint64(key[:]) | 1, // never 0
	}
	l.state.Added = append(l.state.Added, a)
	return a, l.save()
}

// checkCertificate returns an error if a new node on this machine would have no certificate. It runs before an ID is assigned.
func (l *Launcher) checkCertificate(ctx context.Context, directory Registry, a addedNode) error {
	if l.cfg.Certs == "" || !isLocal(a.Host) {
		return nil
	}

	d, err := directory.Directory(ctx)
	if err != nil {
		return err
	}
	id := message.NodeID(len(d.Nodes)) // the next unused ID, unless an earlier attempt was already admitted
	for _, n := range d.Nodes {
		if n.Key == a.Key {
			id = n.ID
		}
	}

	if _, err := certs.Load(l.cfg.Certs, certs.Node(id)); err != nil {
		return message.Errorf(message.InvalidArgument,
			"cannot use the certificate for the new node %s: %v; run `dmalloc certs %s --renew --nodes %d` to create it",
			id, err, l.cfg.Certs, id+1)
	}
	return nil
}

// chooseHost returns the host for a new node. If host is empty, that is the first one in the hostfile with a free slot, or else
// the first that is below its max_slots. A host that the user names needs no free slot, but max_slots still applies. l.mu is
// held.
func (l *Launcher) chooseHost(host string) (string, error) {
	used := map[string]int{}     // the number of nodes on each machine
	names := map[string]string{} // the name in use for each machine; a second name would start a second host agent
	for _, m := range l.nodes {
		used[machineKey(m.host)]++
		names[machineKey(m.host)] = m.host
	}

	if host != "" {
		if err := checkHost(host); err != nil {
			return "", message.Errorf(message.InvalidArgument, "%v; specify a host from the hostfile", err)
		}
		if l.allLocal && !isLocal(host) {
			return "", message.Errorf(message.InvalidArgument, "host %s cannot reach the cluster, because all nodes listen on loopback; start the cluster with a hostfile that lists both hosts", host)
		}
		for _, h := range l.cfg.Hosts {
			if machineKey(h.Name) != machineKey(host) {
				continue
			}
			if h.MaxSlots > 0 && used[machineKey(host)] >= h.MaxSlots {
				return "", message.Errorf(message.InvalidArgument,
					"host %s already has %d nodes, the limit set by max_slots; choose another host or raise max_slots",
					host, used[machineKey(host)])
			}
			return cmp.Or(names[machineKey(host)], h.Name), nil
		}
		return cmp.Or(names[machineKey(host)], host), nil
	}

	slots := func(h Host) int { return h.Slots }
	maxSlots := func(h Host) int { return h.MaxSlots }
	for _, limit := range []func(Host) int{slots, maxSlots} {
		for _, h := range l.cfg.Hosts {
			if used[machineKey(h.Name)] >= limit(h) {
				continue
			}
			canReachCluster := !l.allLocal || h.Local()
			if canReachCluster {
				return cmp.Or(names[machineKey(h.Name)], h.Name), nil
			}
		}
	}
	return "", message.Errorf(message.InvalidArgument, "all slots in the hostfile are in use; add slots, or choose a host with `node add HOST`")
}

// recordAdmission adds an admitted node to the launcher's state, and saves it.
func (l *Launcher) recordAdmission(id message.NodeID, a addedNode) (*member, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.find(id); m != nil {
		return nil, message.Errorf(message.Internal, "the directory assigned node id %s, which is already in use", id)
	}

	listen, httpListen, err := l.cfg.addresses(id, a.Host, l.allLocal)
	if err == nil {
		err = l.cfg.checkExposure(listen, httpListen)
	}
	if err != nil {
		return nil, err
	}

	l.state.findAdded(message.NoNode).ID = id // completes the entry that prepareAdmission has saved
	m := &member{
		id:         id,
		host:       a.Host,
		dir:        l.nodeDir(a.Host, id),
		state:      Dead,
		since:      time.Now(),
		reason:     "not started yet",
		listen:     listen,
		httpListen: httpListen,
	}
	l.nodes = append(l.nodes, m)
	slices.SortFunc(l.nodes, func(a, b *member) int { return int(a.id) - int(b.id) })
	l.wake()
	return m, l.save()
}

// bringUp starts a new node and waits until it has joined.
func (l *Launcher) bringUp(ctx context.Context, m *member, progress func(string)) error {
	err := l.reachHost(ctx, m.host)
	if err != nil {
		return err
	}

	l.mu.Lock()
	if _, err := l.revivable(m.id); err != nil { // it must still be dead; someone may have revived it since it was recorded
		l.mu.Unlock()
		return err
	}
	m.beginRun()
	m.waiters++ // this call reports a failure of the node, so the user needs no separate notice
	run := m.run
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		m.waiters--
		l.mu.Unlock()
	}()

	progress(fmt.Sprintf("node %s is starting on %s", m.id, m.host))
	const fresh = true // a new node has no files
	run, err = l.relaunch(ctx, m, run, fresh)
	if err != nil {
		return err
	}
	if err := l.checkConnectivity(ctx, m.host); err != nil {
		_ = l.Kill(context.WithoutCancel(ctx), m.id) // err already explains why it cannot join
		return err
	}

	l.sendPeers()
	progress(fmt.Sprintf("node %s is loading the directory", m.id))
	joined := func() bool { return m.state != Starting }
	if err := l.awaitStage(ctx, m, run, "join the cluster", joined); err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.state.findAdded(m.id); a != nil {
		a.Formed = true // from now on, it must have files
	}
	return l.save()
}

const (
	drainPollInterval = 100 * time.Millisecond // between directory polls during a removal
	directoryTimeout  = 2 * time.Second        // for the directory to answer
	removeWait        = time.Second            // the longest that one Remove call waits for progress
)

// removal tracks a node that is being removed. Launcher.mu guards it.
type removal struct {
	state message.Removal // the progress that callers are shown
	err   error           // set if the removal has failed
}

// RemoveNode drains a node and removes it: its companies and registers move to other nodes, and then its process is stopped and
// its files are deleted. If ctx ends first, the removal continues in the background.
func (l *Launcher) RemoveNode(ctx context.Context, id message.NodeID, progress func(string)) (message.Removal, error) {
	if err := l.beginRemoval(ctx, id); err != nil {
		return message.Removal{}, err
	}
	for {
		s, err := l.awaitRemovalProgress(ctx, id)
		if err != nil || s.Done {
			return s, err
		}
		if progress != nil {
			progress(s.Text)
		}
	}
}

// Remove is the polling form of RemoveNode. again is set in every call after the first. Remove starts the removal, unless again
// is set and the removal is already known. It returns the progress as soon as that changes, or after a second.
func (l *Launcher) Remove(ctx context.Context, id message.NodeID, again bool) (message.Removal, error) {
	l.mu.Lock()
	known := l.leaving[id] != nil
	l.mu.Unlock()
	if !again || !known {
		if err := l.beginRemoval(ctx, id); err != nil {
			return message.Removal{}, err
		}
	}
	return l.awaitRemovalProgress(ctx, id)
}

// awaitRemovalProgress waits up to removeWait for a removal's state to change, and returns the state.
func (l *Launcher) awaitRemovalProgress(ctx context.Context, id message.NodeID) (message.Removal, error) {
	short, cancel := context.WithTimeout(ctx, removeWait)
	defer cancel()
	l.mu.Lock()
	r := l.leaving[id]
	l.mu.Unlock()
	if r == nil {
		return message.Removal{}, message.Errorf(message.NoSuchNode, "node %s is not being removed; run `nodes` to check its state", id)
	}

	l.mu.Lock()
	before := r.state
	l.mu.Unlock()
	err := l.await(short, func() (bool, error) {
		changed := r.state != before
		ended := r.state.Done || r.err != nil
		return changed || ended, r.err
	})
	if ctx.Err() != nil {
		return before, client.StillLeaving(ctx, before) // an error that says that the removal continues
	}
	if err != nil && short.Err() == nil { // the end of removeWait is not an error
		return before, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return r.state, nil
}

// beginRemoval marks a node as leaving in the directory, and starts to monitor its removal. It does nothing if the removal is
// already in progress.
func (l *Launcher) beginRemoval(ctx context.Context, id message.NodeID) error {
	directory, err := l.registry()
	if err != nil {
		return err
	}

	l.mu.Lock()
	r := l.leaving[id]
	inProgress := r != nil && !r.state.Done
	l.mu.Unlock()
	if inProgress {
		return nil
	}

	d, err := directory.Directory(ctx)
	if err != nil {
		return err
	}
	n := d.Node(id)
	l.mu.Lock()
	ours := l.find(id) != nil
	l.mu.Unlock()

	// A node that the directory has already removed needs no check, because only its process and its files remain.
	onlyCleanup := n != nil && n.Gone && ours
	if !onlyCleanup {
		companies, err := directory.Companies(ctx)
		if err != nil {
			return err
		}
		running := l.running(ctx, d)
		// Check that the other nodes can take over the node's data. If it fits only after memory is divided differently, needs has
		// each company's requirement. The request NEEDS records those in the directory, and its result replaces that of the check.
		needs, err := ring.CheckRemoval(d, id, running, admin.Usage(companies))
		if needs != nil {
			err = directory.Change(ctx, message.NEEDS, needs)
		}
		if err != nil {
			return err
		}
	}

	// n is not nil here, because CheckRemoval refuses an unknown node.
	if !n.Gone && !n.Leaving {
		if err := directory.Dismiss(ctx, id); err != nil { // marks it as leaving, so that the cluster moves its data away
			return fmt.Errorf("remove node %s: %w", id, err)
		}
	}
	return l.drainNode(id, d)
}

// memoryOfNewNode returns the --memory that this launcher's nodes have now, or 0 if that is the cluster's original one.
func (l *Launcher) memoryOfNewNode(ctx context.Context, directory Registry) uint64 {
	d, err := directory.Directory(ctx)
	states := l.States()
	if err != nil || len(states) == 0 {
		return 0
	}
	if n := d.Node(states[0].ID); n != nil {
		return n.Memory
	}
	return 0
}

// running returns a function that reports whether a node is running. The launcher knows that for its own nodes, so it queries the
// cluster's health only if other nodes have joined by themselves.
func (l *Launcher) running(ctx context.Context, d *message.Directory) func(message.NodeID) bool {
	runs := map[message.NodeID]bool{}
	states := l.States()
	if len(d.Present()) > len(states) { // the directory has more nodes than this launcher
		for _, n := range l.health(ctx).Nodes {
			runs[n.ID] = n.Answers
		}
	}
	for _, s := range states {
		runs[s.ID] = s.State != Dead
	}
	return func(id message.NodeID) bool { return runs[id] }
}

// drainNode starts the goroutine that monitors a node's removal, unless one is already running. d supplies the initial progress,
// and may be nil.
func (l *Launcher) drainNode(id message.NodeID, d *message.Directory) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.errIfClosing(l.closing); err != nil {
		return err
	}
	if r := l.leaving[id]; r != nil && !r.state.Done {
		return nil
	}

	r := &removal{state: message.Removal{Node: id, Text: fmt.Sprintf("node %s is leaving", id)}}
	if d != nil {
		current := ring.Removal(d, id)
		r.state.Of = current.Of // the total number of companies to move
		r.state.Note = current.Note
	}
	l.leaving[id] = r
	l.events.add(time.Now(), message.NodeDraining, id, "")
	if l.find(id) != nil && !slices.Contains(l.state.Leaving, id) {
		l.state.Leaving = append(l.state.Leaving, id)
	}
	l.tasks.Go(func() { l.drain(id, r) }) // ends when the node has left, or with the launcher
	return l.save()
}

// resumeRemovals resumes the node removals that were in progress when the cluster was stopped, and starts polling the directory.
func (l *Launcher) resumeRemovals() {
	l.mu.Lock()
	ids := slices.Clone(l.state.Leaving)
	l.mu.Unlock()
	for _, id := range ids {
		_ = l.drainNode(id, nil) // at worst it fails to save state that is already saved
	}
	l.tasks.Go(l.follow)
}

// drain polls the directory until a leaving node holds no data, and then finishes the removal.
func (l *Launcher) drain(id message.NodeID, r *removal) {
	for {
		gone, text, left := l.pollRemoval(id)
		l.mu.Lock()
		r.state.Of = max(r.state.Of, left) // Of is the total number of companies to move
		changed := text != r.state.Text || left != r.state.Left
		if text != "" && changed {
			r.state.Text = text
			r.state.Left = left
			l.wake()
		}
		l.mu.Unlock()

		if gone {
			err := l.finishRemoval(id)
			l.mu.Lock()
			r.err = err
			r.state.Done = err == nil
			r.state.Left = 0
			r.state.Text = fmt.Sprintf("node %s has left", id)
			if err != nil {
				delete(l.leaving, id) // the next request tries again
			} else {
				l.events.add(time.Now(), message.NodeLeft, id, "")
			}
			l.wake()
			l.mu.Unlock()
			return
		}

		select {
		case <-time.After(drainPollInterval):
		case <-l.stopping.Done():
			return
		}
	}
}

// pollRemoval reads a removal's progress from the directory. The directory's leader decides when the node is gone. text
// describes the progress, and is empty if that is unknown. left is the number of companies that the node still owns.
func (l *Launcher) pollRemoval(id message.NodeID) (gone bool, text string, left int) {
	directory, err := l.registry()
	if err != nil {
		return false, "", 0
	}
	ctx, cancel := context.WithTimeout(l.stopping, directoryTimeout)
	defer cancel()
	d, err := directory.Directory(ctx)
	if err != nil {
		return false, "", 0
	}
	if d.Node(id) == nil {
		return false, "", 0
	}
	r := ring.Removal(d, id)
	return r.Done, r.Text, r.Left
}

// finishRemoval stops the process of a removed node and deletes its files. It saves the removal first, so that the node is not
// started again if the launcher dies in between.
func (l *Launcher) finishRemoval(id message.NodeID) error {
	l.mu.Lock()
	m := l.find(id)
	if m == nil {
		l.mu.Unlock()
		return nil // not started by this launcher
	}
	m.killing = true // makes its exit an expected one
	l.mu.Unlock()

	a, err := l.ensureAgent(l.stopping, m.host)

	// Save the removal even if the host agent cannot be reached.
	l.mu.Lock()
	l.state.markGone(id)
	l.nodes = slices.DeleteFunc(l.nodes, func(n *member) bool { return n == m })
	saveErr := l.save()
	l.mu.Unlock()

	if err == nil {
		_, err = a.call(l.stopping, agentRequest{Do: opRemove, Node: id, Dir: m.dir})
	}
	l.sendPeers()
	if err == nil {
		err = saveErr
	}
	if err != nil {
		return fmt.Errorf("node %s has left, but its process or its files in %s may remain: %w", id, m.dir, err)
	}
	return nil
}

// markGone records that a node has been removed permanently.
func (k *clusterState) markGone(id message.NodeID) {
	k.forgetLoss(id)
	k.Added = slices.DeleteFunc(k.Added, func(a addedNode) bool { return a.ID == id })
	k.Leaving = slices.DeleteFunc(k.Leaving, func(n message.NodeID) bool { return n == id })
	k.Gone = append(k.Gone, id)
}
