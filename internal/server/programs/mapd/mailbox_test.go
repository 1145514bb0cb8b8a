//go:build linux

package mapd

import (
	"context"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

func TestMailboxesNeedTheUserAndTheToken(t *testing.T) {
	const (
		address = message.Addr(0x500000001000)
		token   = 7
	)
	w := &worker{memories: map[message.Addr]*memory{address: {memoryRecord: memoryRecord{Token: token}}}}

	stranger := &programConn{w: w, uid: uint32(os.Geteuid()) + 1}
	if _, err := stranger.openMailbox(address, token); message.CodeOf(err) != message.Forbidden {
		t.Errorf("another user opens a mailbox with %v, want forbidden", err)
	}
	owner := &programConn{w: w, uid: uint32(os.Geteuid())}
	if _, err := owner.openMailbox(address, token+1); message.CodeOf(err) != message.Fenced {
		t.Errorf("a wrong token opens a mailbox with %v, want fenced", err)
	}
}

// A rank that does not read must neither block the memory nor make mapd grow.
func TestMailboxesDropWhatTheyCannotQueue(t *testing.T) {
	own, theirs, err := mailboxSockets()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(theirs)
	conn, err := ctlsock.Socket(own)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	const id = 1
	box := newMailbox(conn)
	m := &memory{mailboxes: map[uint64]*mailbox{id: box}}
	datagram := make([]byte, ctlsock.MaxDatagram)
	m.deliver(datagram[:mailboxIDSize-1]) // too short
	m.deliver(datagram)                   // for no mailbox
	order.PutUint64(datagram, id)
	for range 2 * maxQueuedMail {
		m.deliver(datagram)
	}
	if len(box.queue) != maxQueuedMail {
		t.Fatalf("%d datagrams are queued, want %d", len(box.queue), maxQueuedMail)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go box.drain(ctx)
	for i := range maxQueuedMail + 1 { // at least one is in the socket
		n, err := unix.Read(theirs, datagram)
		if n != ctlsock.MaxDatagram || order.Uint64(datagram) != id {
			t.Fatalf("datagram %d has %d bytes (%v), want %d for mailbox %d", i, n, err, ctlsock.MaxDatagram, id)
		}
	}
}
