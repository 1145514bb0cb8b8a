package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"dmalloc/certs"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

// This file has a minimal client of etcd, and starts etcd clusters. The client encodes protobuf messages by hand: appendBytes
// adds a field, and find reads one by its path. Constants such as putKey and rangeKVs are field numbers (etcd_proto.go).

// etcdConn is one HTTP/2 connection to one member. It multiplexes concurrent calls.
type etcdConn struct {
	*keys // makes up the addresses that Malloc returns; each is stored as a key
	conn  *grpc.ClientConn
}

// dialEtcd opens the i-th connection of an order. The connections go to the members in turn.
func dialEtcd(ctx context.Context, o *Order, i int) (Conn, error) {
	return dialMember(ctx, o.Addresses[i%len(o.Addresses)], o.Certs)
}

// dialMember connects to one member. It uses mutual TLS unless certsDir is empty.
func dialMember(ctx context.Context, address, certsDir string) (*etcdConn, error) {
	security := insecure.NewCredentials()
	if certsDir != "" {
		own, err := certs.Load(certsDir, certs.Client)
		if err != nil {
			return nil, err
		}
		security = credentials.NewTLS(own.Client())
	}

	c, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(asBytes{})))
	if err != nil {
		return nil, err
	}

	// Connect now, so that no measurement includes the handshake.
	for state := c.GetState(); state != connectivity.Ready; state = c.GetState() {
		c.Connect()
		changed := c.WaitForStateChange(ctx, state)
		if !changed {
			return nil, errors.Join(fmt.Errorf("connect to etcd at %s: %w", address, ctx.Err()), c.Close())
		}
	}
	return &etcdConn{keys: newKeys(), conn: c}, nil
}

func (c *etcdConn) Close() error { return c.conn.Close() }

// key encodes an address as an 8-byte key.
func key(a message.Addr) []byte { return binary.BigEndian.AppendUint64(nil, uint64(a)) }

// call sends an encoded request, and returns the encoded response.
func (c *etcdConn) call(ctx context.Context, method string, request []byte) (answer []byte, err error) {
	err = c.conn.Invoke(ctx, method, &request, &answer)
	return answer, err
}

func (c *etcdConn) put(ctx context.Context, a message.Addr, value []byte) error {
	request := make([]byte, 0, 16+len(value))
	request = appendBytes(request, putKey, key(a))
	request = appendBytes(request, putValue, value)
	_, err := c.call(ctx, etcdPut, request)
	return err
}

func (c *etcdConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a := c.take(size)
	return a, c.put(ctx, a.Address, make([]byte, size))
}

func (c *etcdConn) Free(ctx context.Context, a message.Addr) error {
	_, err := c.call(ctx, etcdDelete, appendBytes(nil, rangeKey, key(a)))
	return err
}

func (c *etcdConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	return 0, c.put(ctx, a, p)
}

// ReadAt reads linearizably, which is the default for a Range request.
func (c *etcdConn) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	answer, err := c.call(ctx, etcdRange, appendBytes(nil, rangeKey, key(a)))
	if err != nil {
		return err
	}
	value, found := find(answer, rangeKVs, kvValue)
	if !found || len(value.bytes) != len(p) {
		return message.Errorf(message.NotAllocated, "etcd returned %d bytes for %s; expected %d", len(value.bytes), a, len(p))
	}
	copy(p, value.bytes)
	return nil
}

// watch sends the WatchCreateRequest create, and passes each response to handle until that returns false.
func (c *etcdConn) watch(ctx context.Context, create []byte, handle func(answer []byte) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, etcdWatch)
	if err != nil {
		return err
	}
	request := appendBytes(nil, watchCreateRequest, create)
	if err := stream.SendMsg(&request); err != nil {
		return err
	}

	for {
		var answer []byte
		if err := stream.RecvMsg(&answer); err != nil {
			return err
		}
		if more := handle(answer); !more {
			return nil
		}
	}
}

// launchEtcd starts a static cluster, with etcd's defaults for every setting that affects the results.
func launchEtcd(s *Server, cfg Config) error {
	ports, err := raw.FreeAddresses(2 * cfg.Replicas)
	if err != nil {
		return err
	}
	clients, peers := ports[:cfg.Replicas], ports[cfg.Replicas:]
	advertised, err := s.advertise(peers) // with added delays, these are the addresses of proxies
	if err != nil {
		return err
	}

	scheme := "http://"
	if s.certs != "" {
		scheme = "https://"
	}
	var members []string
	for i, p := range advertised {
		members = append(members, fmt.Sprintf("m%d=%s%s", i, scheme, p))
	}

	for i := range cfg.Replicas {
		name := fmt.Sprintf("m%d", i)
		args := []string{
			"--name", name,
			"--data-dir", filepath.Join(s.dir, name),
			"--logger", "zap",
			"--log-level", "error",
			"--listen-client-urls", scheme + clients[i],
			"--advertise-client-urls", scheme + clients[i],
			"--listen-peer-urls", scheme + peers[i],
			"--initial-advertise-peer-urls", scheme + advertised[i],
			"--initial-cluster", strings.Join(members, ","),
			"--initial-cluster-state", "new",
			"--initial-cluster-token", filepath.Base(s.dir),
		}
		if s.certs != "" {
			own := fmt.Sprintf("%s/node-%d", s.certs, i)
			for _, prefix := range []string{"--", "--peer-"} { // for clients, and for the other members
				args = append(args,
					prefix+"cert-file", own+".crt",
					prefix+"key-file", own+".key",
					prefix+"trusted-ca-file", s.certs+"/ca.crt",
					prefix+"client-cert-auth")
			}
		}
		if err := s.run("etcd "+name, s.kind.program, args...); err != nil {
			return err
		}
	}
	s.Addresses = clients
	return nil
}

// readyEtcd requires a linearizable read from each member, which succeeds only if there is a leader.
func readyEtcd(ctx context.Context, s *Server) error {
	return bench.ForEach(1, len(s.Addresses), func(i int) error { // one member at a time; the key need not exist
		_, err := s.callMember(ctx, i, etcdRange, appendBytes(nil, rangeKey, key(1)))
		return err
	})
}

// callMember makes one call on a new connection.
func (s *Server) callMember(ctx context.Context, member int, method string, request []byte) ([]byte, error) {
	c, err := dialMember(ctx, s.Addresses[member], s.certs)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.call(ctx, method, request)
}

// etcdLeader returns the index of the member that reports itself as the leader.
func (s *Server) etcdLeader(ctx context.Context) (int, error) {
	for i := range s.Addresses {
		status, err := s.callMember(ctx, i, etcdStatus, nil)
		if err != nil {
			return 0, fmt.Errorf("find the etcd leader: %w", err)
		}
		self, _ := find(status, responseHeader, headerMemberID)
		leader, _ := find(status, statusLeader)
		if leader.number == self.number {
			return i, nil
		}
	}
	return 0, message.Errorf(message.Unavailable, "etcd has no leader")
}
