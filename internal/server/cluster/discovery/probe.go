package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// probeTimeout bounds one probe, including the name lookup and the handshakes, which take up to five round trips.
const probeTimeout = 5 * time.Second

// Prober identifies the node that listens at an address. It has the calling node's credentials.
type Prober struct {
	TLS   *transport.TLS
	Guard *auth.Guard
	Keys  []auth.Key
}

// Survey probes all addresses concurrently, and returns their answers in the same order.
func (p Prober) Survey(ctx context.Context, addresses []string) founding.Survey {
	all := make(founding.Survey, len(addresses))
	var probes sync.WaitGroup
	for i, address := range addresses {
		probes.Go(func() { all[i] = p.Probe(ctx, address) })
	}
	probes.Wait()
	return all
}

// Probe asks the node at an address for its report.
func (p Prober) Probe(ctx context.Context, address string) founding.Answer {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	report, err := p.ask(ctx, address)
	if err != nil {
		return founding.Answer{Address: address, Failure: reason(err)}
	}
	return founding.Answer{Address: address, Report: report}
}

// ask connects to an address as a client, and returns the report of the node that listens there.
func (p Prober) ask(ctx context.Context, address string) (*founding.Report, error) {
	t, err := transport.New(transport.Config{Self: message.NoNode, TLS: p.TLS, Guard: p.Guard, Keys: p.Keys})
	if err != nil {
		return nil, err
	}
	defer t.Close()
	identity, err := t.Enter(ctx, address) // the handshake says which node and cluster it is
	if err != nil {
		return nil, err
	}

	call := func(op message.Op, into any) error {
		a, err := t.Call(ctx, identity.Node, message.New(op), nil)
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}
		return json.Unmarshal(a.Data, into)
	}

	var report founding.Report
	err = call(message.PEER, &report)
	if message.CodeOf(err) == message.InvalidArgument {
		// A release that is too old to work with this one lacks PEER. Its status still shows that a cluster exists here.
		var s message.NodeStatus
		err = call(message.STATUS, &s)
		report = founding.Report{
			Cluster: fmt.Sprintf("%016x", identity.Cluster),
			Node:    message.Node{ID: s.ID, Address: s.Address, HTTP: s.HTTP, Boot: s.Boot, Incarnation: s.Incarnation},
		}
	}
	return &report, err
}

// reason describes a failed probe briefly, and in the same words each time, so that a log need not repeat it.
func reason(err error) string {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return "cannot resolve the name: " + dns.Err
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return "timed out"
	}
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return call.Err.Error()
	}
	return err.Error()
}
