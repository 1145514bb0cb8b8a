package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

// pair is a connection from a client to a server.
type pair struct {
	net            *Network
	client, server *Host
	address        string
	near, far      net.Conn
}

func newPair(t *testing.T) *pair { return pairOn(t, New()) }

func pairOn(t *testing.T, n *Network) *pair {
	t.Helper()
	p := &pair{net: n}
	p.client, p.server = p.net.NewHost(), p.net.NewHost()
	l, err := p.server.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	p.address = l.Addr().String()
	if p.near, err = p.client.Dial(t.Context(), p.address); err != nil {
		t.Fatal(err)
	}
	if p.far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return p
}

// read returns the error of a read of one byte by the client that may take a second.
func (p *pair) read() error {
	_ = p.near.SetReadDeadline(time.Now().Add(time.Second))
	_, err := p.near.Read(make([]byte, 1))
	return err
}

func (p *pair) dial() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := p.client.Dial(ctx, p.address)
	return err
}

func TestConnContract(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		p := newPair(t)
		return p.near, p.far, func() { _, _ = p.near.Close(), p.far.Close() }, nil
	})
}

func TestFaults(t *testing.T) {
	for _, c := range []struct {
		name              string
		inject, heal      func(*pair)
		read, dial, after error // during the fault, and of a read after it
	}{
		{"block", func(p *pair) { p.net.Block(p.server, p.client, true) }, func(p *pair) { p.net.Block(p.server, p.client, false) },
			os.ErrDeadlineExceeded, context.DeadlineExceeded, nil},
		{"block the other way", func(p *pair) { p.net.Block(p.client, p.server, true) }, func(*pair) {},
			nil, context.DeadlineExceeded, os.ErrDeadlineExceeded},
		{"stall", func(p *pair) { p.server.Stall(true) }, func(p *pair) { p.server.Stall(false) },
			os.ErrDeadlineExceeded, context.DeadlineExceeded, nil},
		{"kill", func(p *pair) { p.server.Kill() }, func(p *pair) { p.server.Boot() },
			io.EOF, syscall.ECONNREFUSED, io.EOF},
		{"power off", func(p *pair) { p.server.PowerOff() }, func(p *pair) { p.server.Boot() },
			os.ErrDeadlineExceeded, context.DeadlineExceeded, syscall.ECONNRESET},
		{"drop connections", func(p *pair) { p.server.DropConnections() }, func(*pair) { time.Sleep(KeepAlive) },
			os.ErrDeadlineExceeded, nil, syscall.ECONNRESET},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPair(t)
				c.inject(p)
				_, _ = p.far.Write([]byte{1}) // it fails if the server is gone
				if err := p.read(); !errors.Is(err, c.read) {
					t.Errorf("read: %v, want %v", err, c.read)
				}
				if err := p.dial(); !errors.Is(err, c.dial) {
					t.Errorf("dial: %v, want %v", err, c.dial)
				}
				c.heal(p)
				if err := p.read(); !errors.Is(err, c.after) {
					t.Errorf("read after the fault: %v, want %v", err, c.after)
				}
			})
		})
	}
}

func TestLatencyAndBackpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		begin := time.Now()
		_, _ = p.far.Write([]byte{1})
		if err := p.read(); err != nil || time.Since(begin) != Latency {
			t.Errorf("a byte took %v, with error %v", time.Since(begin), err)
		}
		_ = p.far.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := p.far.Write(make([]byte, window+1)); n != window || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes that nobody reads, with error %v", n, err)
		}
	})
}

func TestWideNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = Latency + 3*time.Millisecond
		began := time.Now()
		p := pairOn(t, NewWide(1<<20, []time.Duration{time.Millisecond, 2 * time.Millisecond}))
		half := make([]byte, 1<<19)
		_, first := p.near.Write(half)
		_, second := p.near.Write(half)
		_, read := io.CopyN(io.Discard, p.far, 1<<20)
		if err := errors.Join(first, second, read); err != nil {
			t.Fatal(err)
		}
		if got, want := time.Since(began), 3*latency+time.Second; got != want {
			t.Errorf("connecting and sending 1 MiB took %v, want %v", got, want)
		}
	})
}
