//go:build linux

package mapd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// This file implements shm_open and shm_unlink. The C library checks permissions, with the attributes that it gets from here.
//
// A POSIX object has two parts, which cannot be changed together: its name is in the directory, and its allocation and mapping are
// in a company. So each operation takes several steps:
//
//	shm_open    OpenFile    look up the name, and open the object; or create the object, open it, and then name it
//	shm_unlink  FindFile    look up the name, and return the mapping's token
//	            UnlinkFile  remove the name, and then unlink the mapping
//
// Other programs may act between the steps, and a program resends its request if the worker dies. OpenFile recognizes a resent
// request by its random ID, which a new object stores as its Creator.

// surveyTimeout limits how long a creation waits for unreachable nodes while it looks for the company with the most free space.
const surveyTimeout = 500 * time.Millisecond

// creating maps each name that this node is creating to a channel that is closed when the attempt ends. Other programs that want
// to create the same name wait for it. Otherwise each would allocate an object, and the losers' objects would take up space
// until they are freed.
var creating sync.Map

// openFile answers OpenFile. It starts again if another program creates or removes the name at the same time.
func (g *programConn) openFile(ctx context.Context, h *client.Heap, q *ctlsock.Message) (ctlsock.Message, error) {
	name := posixName(q.Data)
	flags := q.Args[3] | ctlsock.Handle // the arguments are mode, uid, gid, flags and request ID
	requestID := q.Args[4]
	for {
		var a ctlsock.Message
		var f message.File
		at, err := h.Named(ctx, name)
		switch {
		// The name does not exist, and O_CREAT is set.
		case message.CodeOf(err) == message.NotAllocated && flags&ctlsock.Create != 0:
			done := make(chan struct{})
			if other, busy := creating.LoadOrStore(name, done); busy {
				<-other.(chan struct{})
				continue
			}
			a, f, err = g.createFile(ctx, h, name, q)
			creating.Delete(name)
			close(done)
			if message.CodeOf(err) == message.Taken { // another node has created it first
				continue
			}
		case err != nil: // the lookup has failed, or the name does not exist; err is returned below
		case flags&ctlsock.Only != 0 && !createdBy(ctx, h, at, requestID): // O_EXCL, and another request has created the name
			err = cmp.Or(ctx.Err(), error(message.Errorf(message.Taken, "the shared memory %s already exists", name)))
		default:
			// Open the existing object, and then check that the name still refers to it.
			a, f, err = g.attach(ctx, h, memoryRecord{Address: at, Name: name}, flags)
			now, lookupErr := h.Named(ctx, name)
			if now != at && ctx.Err() == nil && isDefinite(lookupErr) {
				a.Close() // the address may belong to another allocation by now
				continue
			}
		}

		// The results of OpenFile are whether it has created the object, and the object's mode, owner and group.
		a.Args = [6]uint64{0, uint64(f.Mode), uint64(f.UID), uint64(f.GID)}
		if f.Creator == requestID {
			a.Args[0] = 1 // this request created the object
		}
		return a, err
	}
}

// isDefinite reports whether a lookup that returned err has established what a name refers to, which may be nothing.
func isDefinite(err error) bool {
	return err == nil || message.CodeOf(err) == message.NotAllocated
}

// createdBy reports whether a request created the object at an address. If so, the reply was lost and the request was resent.
func createdBy(ctx context.Context, h *client.Heap, at message.Addr, id uint64) bool {
	f, err := attributesAt(ctx, h, at)
	return err == nil && f.Creator == id
}

// attributesAt reads the attributes of an allocation from its company, without joining the mapping.
func attributesAt(ctx context.Context, h *client.Heap, at message.Addr) (message.File, error) {
	q := message.New(message.MAPS)
	q.Address = at
	q.Value = message.MapsFirst // list only one mapping, starting at the address
	var all []message.Mapping
	a, err := h.RPC.AtAddress(ctx, q)
	if err == nil {
		err = json.Unmarshal(a.Data, &all)
	}
	if err != nil || len(all) == 0 || all[0].Address != at {
		return new(message.Mapping).Attributes(), err // the default attributes: no owner, and open to all users
	}
	return all[0].Attributes(), nil
}

// createFile creates an empty object, opens it, and only then names it. The directory thus decides which of several creators
// wins, and no program sees an object without its attributes.
func (g *programConn) createFile(
	ctx context.Context, h *client.Heap, name string, q *ctlsock.Message,
) (a ctlsock.Message, f message.File, err error) {
	mode := uint32(q.Args[0])
	uid, gid := uint32(q.Args[1]), uint32(q.Args[2])
	flags, requestID := q.Args[3], q.Args[4]
	var x *message.Mapping
	err = reclaiming(ctx, h, func() (err error) {
		x, err = g.allocateFile(ctx, h, message.FileChange{Request: requestID, Mode: &mode, UID: &uid, GID: &gid})
		return err
	})
	if err != nil {
		return a, f, fmt.Errorf("cannot create the shared memory %s: %w", name, err)
	}

	record := memoryRecord{Address: x.Address, Token: x.Token, Name: name}
	a, f, err = g.attach(ctx, h, record, flags|ctlsock.Handle)
	if err == nil {
		const remove = false
		err = names.Set(ctx, h.NameClient, message.Name{Name: name, Address: x.Address}, remove)
	}
	if err != nil {
		// Free the object, unless the name may have been set after all.
		code := message.CodeOf(err)
		// The open has failed, or SetName was refused.
		certainlyUnnamed := len(a.FDs) == 0 || code == message.Taken || code == message.OutOfMemory
		if certainlyUnnamed {
			_, _ = mapped.MapStep(ctx, h.MapClient, x, message.MapUnlink, message.MapStep{By: g.String()}) // the first error matters more
		}
		a.Close()
	}
	return a, f, err
}

// allocateFile creates an object in the company with the most free space, because it can grow only within its company.
func (g *programConn) allocateFile(
	ctx context.Context, h *client.Heap, c message.FileChange,
) (x *message.Mapping, err error) {
	short, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	all, err := h.Companies(short)
	if err != nil {
		return nil, err
	}

	all = all[1:] // without the directory
	turn := c.Request % uint64(len(all))
	all = slices.Concat(all[turn:], all[:turn]) // spread simultaneous creations over companies that are equally full
	// Try the companies in the order of their free space (Room).
	space := func(c client.Company) uint64 {
		if c.Leader == nil {
			return 0
		}
		return c.Room + 1 // so that a full company still sorts before one without a leader
	}
	slices.SortStableFunc(all, func(a, b client.Company) int { return cmp.Compare(space(b), space(a)) })

	for _, company := range all {
		inCompany := &message.Mapping{Address: company.Base + pageSize} // any address in the company, to route the request there
		x, err = mapped.MapStep(ctx, h.MapClient, inCompany, message.MapCreate, message.MapStep{Member: g.w.self, File: &c})
		if message.CodeOf(err) != message.OutOfMemory {
			break
		}
	}
	return x, err
}

// findFile answers FindFile, the first half of shm_unlink. The second half names the object by its token, so a request that is
// resent cannot remove a newer object of the same name.
func (g *programConn) findFile(ctx context.Context, h *client.Heap, name string) (a ctlsock.Message, err error) {
	ctx = byname.Begin(ctx) // the context now remembers what the name resolves to
	at, err := h.Named(ctx, name)
	if err != nil {
		return a, err
	}
	// Find or create the mapping, for its token.
	x, err := mapped.MapStep(ctx, h.MapClient, &message.Mapping{Address: at}, message.MapOpen, message.MapStep{Member: g.w.self})
	if err != nil {
		return a, err
	}
	f, err := attributesAt(ctx, h, at)
	// The results are the address, the token, this worker's pid and the owner. The program sends the first three to unlinkFile.
	return ctlsock.Message{Args: [6]uint64{uint64(at), x.Token, uint64(os.Getpid()), uint64(f.UID)}}, err
}

// unlinkFile answers UnlinkFile. Fenced tells the program to start again with FindFile.
func (g *programConn) unlinkFile(ctx context.Context, h *client.Heap, q *ctlsock.Message) error {
	x := &message.Mapping{Address: message.Addr(q.Args[0]), Token: q.Args[1]}
	// The request has the pid of the worker that answered FindFile. If that was another worker, it may have done some or all of
	// the following steps before it died.
	resent := q.Args[2] != uint64(os.Getpid())

	// Check that the mapping with this token still exists, then remove the name, and then unlink the mapping. After a resend, a
	// step that finds its work already done counts as a success.
	_, err := mapped.MapStep(ctx, h.MapClient, x, message.MapOpen, message.MapStep{Member: g.w.self})
	switch {
	case message.CodeOf(err) == message.Missing && resent:
		return nil
	case message.CodeOf(err) == message.Missing:
		return gone(x.Address)
	case err != nil:
		return err
	}

	const remove = true
	err = names.Set(ctx, h.NameClient, message.Name{Name: posixName(q.Data), Address: x.Address}, remove)
	if err != nil && (!resent || message.CodeOf(err) != message.NotAllocated) { // the previous worker may have removed the name
		return err
	}

	_, err = mapped.MapStep(ctx, h.MapClient, x, message.MapUnlink, message.MapStep{By: g.String()})
	if message.CodeOf(err) == message.Missing {
		if resent {
			return nil
		}
		return h.Free(ctx, x.Address) // it was a plain allocation, whose mapping has just ended because its last member left
	}
	return err
}
