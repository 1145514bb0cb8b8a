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
	var report founding.Report
	_, a, err := p.Ask(ctx, address, message.PEER)
	if err == nil {
		err = a.Err()
	}
	if err == nil {
		err = json.Unmarshal(a.Data, &report)
	}
	if isMember := report.Cluster != ""; err == nil && isMember && report.Record == nil {
		err = errors.New("the node does not say how its cluster was founded")
	}
	if err != nil {
		return founding.Answer{Address: address, Failure: reason(err)}
	}
	return founding.Answer{Address: address, Report: &report}
}

// Ask connects to an address as a client, and sends one request to the node that listens there. It returns the ID of that node's
// cluster, and its reply.
func (p Prober) Ask(ctx context.Context, address string, op message.Op) (cluster string, reply *message.Message, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	t, err := transport.New(transport.Config{Self: message.NoNode, TLS: p.TLS, Guard: p.Guard, Keys: p.Keys})
	if err != nil {
		return "", nil, err
	}
	defer t.Close()

	identity, err := t.Enter(ctx, address) // the handshake says which node and cluster it is
	if err != nil {
		return "", nil, err
	}
	reply, err = t.Call(ctx, identity.Node, message.New(op), nil)
	return fmt.Sprintf("%016x", identity.Cluster), reply, err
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
