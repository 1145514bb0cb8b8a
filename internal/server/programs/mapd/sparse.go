//go:build linux

package mapd

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/client/mapped"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file serves sparse mappings, the heaps of jobs with --threads. Their addresses cost nothing, and the home grants a new page
// only while the job has paid for it:
//
//	the home's quota  =  the sum, over the job's accounts, of the account's size × the owners of its company
//
// An account is an ordinary scratch mapping that the job's launcher holds, and that nobody touches. Its size counts against its
// company's capacity, of which each byte stands for one on every owner. The home enlarges an account before the quota runs out.
// The accounts are all the state that this needs, so a new worker or a new home simply lists them again.
//
// When no account can grow, the threads that need a new page keep waiting, and mapd tells the launcher to end the job.

const (
	minChargeStep = 16 << 20 / pageSize // pages that the home pays for in advance; more for a large heap
	chargeTimeout = 2 * time.Second     // for a request to one company; another one pays if it is down
	smallShare    = 64 << 20 / pageSize // a job with fewer pages on a node is not the cause of a shortage there
)

// charges is what a node knows about the memory that a sparse mapping may use.
type charges struct {
	quota    int    // the pages that are paid for; it matters only at the home
	charging bool   // a goroutine is raising the quota
	stalled  bool   // the last attempt did not raise it, so the next one waits until a page is really needed
	shortage string // why the job must end, or ""
}

// base returns the address at which programs see the memory's first page.
func (n memoryRecord) base() message.Addr {
	if n.Sparse {
		return message.SparseBase
	}
	return n.Address
}

// chargeIfDue starts to raise the home's quota once half of the last step is used up.
func (m *memory) chargeIfDue() {
	if !m.Sparse || m.home == nil || m.charging || m.shortage != "" {
		return
	}
	touched, starved := m.home.Touched()
	step := max(touched/8, minChargeStep)
	low := m.quota-touched < step/2
	if starved || (low && !m.stalled) {
		m.charging = true
		go m.charge(m.view.Job, touched, touched+step, starved) // it ends with the memory at the latest
	}
}

// charge tries to raise the quota to wanted pages. If a thread is starved, and the cluster cannot pay for more than the touched
// pages, it declares a shortage.
func (m *memory) charge(job uint64, touched, wanted int, starved bool) {
	paid := 0
	h, err := m.w.cluster.client(m.ctx)
	attempt := func() error {
		paid, err = pay(m.ctx, h, job, wanted)
		if paid > touched {
			return nil
		}
		return err
	}
	switch {
	case err != nil: // the memory is closed
		return
	case starved:
		err = reclaiming(m.ctx, h, attempt) // waits for the heaps of jobs that have ended
	default:
		err = attempt()
	}

	full := message.CodeOf(err) == message.OutOfMemory
	if err != nil && !full { // the companies are unreachable, so pause before the next attempt
		wait.Sleep(m.ctx, tickInterval)
	}

	m.do(func() {
		m.charging = false
		m.stalled = paid <= m.quota
		m.quota = max(m.quota, paid)
		if m.home == nil {
			return
		}

		m.home.SetQuota(m.quota)
		if now, stillStarved := m.home.Touched(); starved && full && stillStarved {
			m.shortage = fmt.Sprintf("it has touched %s of memory and needs more, but the cluster is full; "+
				"free some of its data, or start the cluster with a larger `--memory`", message.RoughSize(uint64(now)*pageSize))
		}
	})
}

// account is a scratch mapping that pays for pages of a sparse one.
type account struct {
	*message.Mapping
	owners int // of its company
}

func (a account) pays() int { return a.Pages() * a.owners }

// pay enlarges a job's accounts until they pay for wanted pages, and returns for how many they do. The error is OutOfMemory if a
// company lacked the space.
func pay(ctx context.Context, h *client.Heap, job uint64, wanted int) (paid int, err error) {
	accounts, err := listAccounts(ctx, h, job)
	for _, a := range accounts {
		paid += a.pays()
	}

	// The smallest account grows first, which spreads the charge over the companies.
	slices.SortFunc(accounts, func(a, b account) int { return cmp.Compare(a.Size, b.Size) })
	for _, a := range accounts {
		if paid >= wanted {
			return paid, nil
		}
		added, growErr := a.grow(ctx, h, wanted-paid)
		paid += added
		if message.CodeOf(err) != message.OutOfMemory {
			err = cmp.Or(growErr, err)
		}
	}
	if paid < wanted && err == nil { // every company has answered, and has given what it could
		err = message.Errorf(message.OutOfMemory, "the companies have no more space")
	}
	return paid, err
}

// listAccounts returns a job's accounts in the companies that answer, and the error of one that does not.
func listAccounts(ctx context.Context, h *client.Heap, job uint64) (accounts []account, err error) {
	ctx, cancel := context.WithTimeout(ctx, chargeTimeout)
	defer cancel()
	d, err := h.Directory(ctx)
	if err != nil {
		return nil, err
	}

	companies := d.Companies[1:] // without the directory
	lists := make([][]*message.Mapping, len(companies))
	errs := make([]error, len(companies))
	var all sync.WaitGroup
	for i, c := range companies {
		all.Go(func() { lists[i], errs[i] = h.Memory.Mappings(ctx, c.ID) })
	}
	all.Wait()

	for i, list := range lists {
		for _, x := range list {
			if x.Job == job && !x.Sparse() {
				accounts = append(accounts, account{Mapping: x, owners: len(companies[i].Owners)})
			}
		}
	}
	return accounts, cmp.Or(errs...)
}

// grow enlarges the account to pay for more pages, and returns for how many more it does. While the company lacks the space, it
// asks for half as much.
func (a account) grow(ctx context.Context, h *client.Heap, pages int) (added int, err error) {
	for own := (pages + a.owners - 1) / a.owners; own > 0; own /= 2 {
		size := a.Size + uint64(own)*pageSize
		change := message.FileChange{Request: rand.Uint64(), Size: &size, AtLeast: true}

		stepCtx, cancel := context.WithTimeout(ctx, chargeTimeout)
		_, err = mapped.MapStep(stepCtx, h.MapClient, a.Mapping, message.MapChange, message.MapStep{File: &change})
		cancel()
		if err == nil {
			return own * a.owners, nil
		}
		if message.CodeOf(err) != message.OutOfMemory {
			break
		}
	}
	return 0, err
}

// relieveMachine ends a job that has many pages on this machine, which is short of memory. Those pages cannot be saved and dropped
// like others, and the kernel might kill the node to make space for them.
func (m *memory) relieveMachine() {
	if pages, _ := m.holder.PageCounts(); pages >= smallShare && m.shortage == "" {
		m.shortage = fmt.Sprintf("it uses %s on the machine of node %s, which is running out of memory; "+
			"free some memory there, or run the program on larger machines", message.RoughSize(uint64(pages)*pageSize), m.w.self.Node)
	}
}

// awaitShortage answers AwaitShortage. The memory need not exist yet, because the launcher asks while the rank is starting.
func (g *programConn) awaitShortage(address message.Addr, token uint64) ([]byte, error) {
	for !g.left() {
		shortage := ""
		if m := g.w.memory(address); m != nil && m.Token == token {
			m.do(func() { shortage = m.shortage })
		}
		if shortage != "" {
			return []byte(shortage), nil
		}
		time.Sleep(2 * tickInterval)
	}
	return nil, context.Canceled
}

// discard answers Discard. The home takes a large range in several steps, between which the memory's lock is free.
func (r request) discard() error {
	sparse := false
	r.m.do(func() { sparse = r.m.Sparse })
	if !sparse || r.offset%pageSize != 0 || r.size%pageSize != 0 {
		return message.Errorf(message.InvalidArgument, "cannot discard %d bytes at offset %d of the memory at %s: "+
			"only whole pages of a sparse heap can be discarded", r.size, r.offset, r.m.Address)
	}

	for first, end := r.first, r.first+r.n; first < end; {
		step := &flush{first: first, n: end - first, discard: true}
		err := r.await(nil, func(done func(error)) {
			step.then = done
			r.m.flush(step)
		})
		if err != nil {
			return err
		}
		first = step.reached
	}
	return nil
}
