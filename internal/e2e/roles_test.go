//go:build long

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// credential is a token or a directory of certificates, with its role.
type credential struct {
	role         message.Access
	token, certs string
}

// roleCases lists shell commands and HTTP requests under the lowest role that may run them.
var roleCases = map[message.Access]struct{ commands, requests []string }{
	message.ReadOnly: {
		[]string{"status", "nodes", "t", "r shared 4", "reg r 1", "kv get users ann", "kv ls users", "doc r todo/a", "snap ls", "faults", "monkey", "stats", "top --once", "job ls", "begin; r shared 4; kv get users ann; commit"},
		[]string{"GET /metrics", "GET /readyz", "GET /v1/status", "GET /v1/memory/shared", "GET /read/1", "GET /v1/documents/todo/a"},
	},
	message.ReadWrite: {
		[]string{"m 8", "w shared 4 more", "reg w 1 two", `kv put users bob "b"`, "doc w todo/b []", "ns add news", "job sha256 shared", "lease shared r 10s; release shared", "begin; r shared 4; w shared 4 last; commit"},
		[]string{`POST /v1/malloc {"size":8}`, `POST /write {"addr":2,"value":"x"}`, "PUT /v1/namespaces/web {}"},
	},
	message.Admin: {
		[]string{"snap", "snap every off", "lead all -", "upgrade", "heal", "monkey stop", "kill 9", "node remove 9", "ns add far remote --url http://127.0.0.1:1"},
		[]string{"DELETE /v1/faults", "POST /v1/nodes/9/kill"},
	},
}

// checkRole tries roleCases from the next lower role on. Those of admin need only get past the check of roles.
func checkRole(t *testing.T, node client.Node, c credential) {
	kind, url, secure := "token", "http://"+node.HTTP, (*tls.Config)(nil)
	args := []string{"shell", "--connect", node.Address, "--timeout", "1m", "-y"}
	if c.certs != "" {
		kind, url, secure = "certificate", "https://"+node.HTTP, loaded(t, c.certs, certs.Client).Client()
		args = append(args, "--certs", c.certs)
	}
	for need, cases := range roleCases {
		if need < c.role-1 {
			continue
		}
		judge := func(what string, failed bool, said string) {
			refused := failed && strings.Contains(said, fmt.Sprintf("this %s has the role %s", kind, c.role)) && strings.Contains(said, "requires "+need.String())
			if refused != (c.role < need) || failed && !refused && need != message.Admin {
				t.Errorf("%s with the %s %s: %s", what, c.role, kind, said)
			}
		}
		for _, line := range cases.commands {
			cmd := exec.CommandContext(t.Context(), binary, append(args, "-c", line)...)
			cmd.Env = append(os.Environ(), tokenVariable+"="+c.token)
			out, err := cmd.CombinedOutput()
			judge(line, err != nil, string(out))
		}
		for _, line := range cases.requests {
			words := append(strings.SplitN(line, " ", 3), "")
			status, body, err := request(t, words[0], url+words[1]+"?timeout=30s", words[2], c.token, secure)
			if judge(line, err != nil || status >= 300, body); c.role < need && status != 403 {
				t.Errorf("%s with a %s %s: status %d, %v", line, c.role, kind, status, err)
			}
		}
	}
}

// startWithData starts a cluster that has the data of roleCases, and returns its nodes.
func startWithData(t *testing.T, flags ...string) (nodes []client.Node) {
	l := start(t, append(flags, "--timeout", "1m")...)
	for _, line := range []string{"m 8 as shared", "w shared 4 text", "reg w 1 one", `kv table users text "text"`, `kv put users ann "a"`, "ns add todo", "doc w todo/a []"} {
		if a := l.do("%s", line); !a.OK {
			t.Fatalf("%s: %+v", line, a)
		}
	}
	for _, n := range l.do("nodes").Nodes {
		nodes = append(nodes, client.Node{ID: message.NodeID(n.ID), Address: n.Address, HTTP: n.HTTP})
	}
	return nodes
}

func TestRolesOfCertificates(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	expect(t, exec.Command(binary, "certs", dir, "--nodes", "1"), 0, "client.crt")
	node := startWithData(t, "-n", "1", "--certs", dir)[0]
	expect(t, exec.Command(binary, "certs", dir, "--role", "reader"), exitUsage, "expected read-only, read-write or admin")
	for role := message.ReadOnly; role <= message.Admin; role++ {
		expect(t, exec.Command(binary, "certs", dir, "--role", role.String()), 0, filepath.Join(dir, role.String()))
		checkRole(t, node, credential{role: role, certs: filepath.Join(dir, role.String())})
	}
}

func TestRolesOfTokens(t *testing.T) {
	t.Parallel()
	nodes := startWithData(t, "-n", "3", "--companies", "3", "--token-file", writeTokens(t, t.TempDir(), "reader role:read-only\nwriter role:read-write\nboss\n"))
	checkRole(t, nodes[0], credential{role: message.ReadOnly, token: "reader"})
	checkRole(t, nodes[1], credential{role: message.ReadWrite, token: "writer"})
	if status, body, err := request(t, "PUT", "http://"+nodes[0].HTTP+"/v1/namespaces/far", `{"pager":"remote"}`, "writer", nil); status != 403 || !strings.Contains(body, "requires admin") {
		t.Errorf("the pager remote: %d %s %v", status, body, err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	reader, writer := dialWithToken(ctx, t, nodes, "reader"), dialWithToken(ctx, t, nodes, "writer")
	t.Run("write-back", func(t *testing.T) { readerWritesBack(ctx, t, reader, writer) })
	t.Run("transactions", func(t *testing.T) { readerMeetsTransactions(ctx, t, reader, writer) })
	t.Run("listing", func(t *testing.T) { readerListsBusyTable(ctx, t, reader, writer) })
}

// tokenClient is a Go client, and a transport with the same token for sending single messages.
type tokenClient struct {
	*client.Conn
	wire *transport.Transport
}

func dialWithToken(ctx context.Context, t *testing.T, nodes []client.Node, token string) tokenClient {
	conn, err := client.DialWith(ctx, nodes[0].Address, client.Options{Token: token})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	wire, err := transport.New(transport.Config{Self: message.NoNode, Keys: []auth.Key{auth.KeyOf(token)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = wire.Close() })
	peers := map[message.NodeID]transport.Peer{}
	for _, n := range nodes {
		peers[n.ID] = transport.Peer{Address: n.Address}
	}
	wire.SetPeers(peers)
	return tokenClient{conn, wire}
}

// toLeader sends a message to the leader of a company, and returns the final reply.
func (c tokenClient) toLeader(ctx context.Context, t *testing.T, company message.CompanyID, m message.Message) *message.Message {
	t.Helper()
	m.Source, m.Final = message.NoNode, message.NoNode
	a, err := c.RPC.Forward(ctx, company, &m)
	if err != nil {
		t.Fatalf("%s: %v", m.Op, err)
	}
	return a
}

// A reader completes a write that has reached one replica, and cannot store a value of its own.
func readerWritesBack(ctx context.Context, t *testing.T, reader, writer tokenClient) {
	d, err := writer.Directory(ctx)
	if err != nil {
		t.Fatal(err)
	}
	send := func(c tokenClient, to message.NodeID, op message.Op, ts uint64, value string) *message.Message {
		m := message.New(op)
		m.Address, m.Term, m.Size, m.Data = 7, d.Registers.Epoch, 100, []byte(value)
		m.SetTag(message.Tag{TS: ts, Writer: message.ClientID{1}, Op: 1})
		a, err := c.wire.Call(ctx, to, m, nil)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	if a := send(writer, 0, message.REGPUT, 5, "half"); a.Status != message.Done {
		t.Fatal(a.Err())
	}
	if a := send(reader, 1, message.REGPUT, 6, "forged"); a.Status != message.Conflict {
		t.Errorf("a tag that no replica has: %v", a)
	}
	for ctx.Err() == nil { // until a quorum includes node 0
		got, err := reader.ReadRegister(ctx, 7)
		if err == nil && string(got.Value) == "half" && got.Rounds == 2 {
			break
		} else if message.CodeOf(err) != message.NotWritten {
			t.Fatalf("%+v, %v", got, err)
		}
	}
	if a := send(writer, 0, message.REGPUT, 6, "newer"); a.Status != message.Done {
		t.Fatal(a.Err())
	}
	for send(reader, 2, message.REGPUT, 6, "forged").Status != message.Done { // a busy machine may miss the node's deadline
	}
	if a := send(reader, 2, message.REGGET, 0, ""); string(a.Data) != "newer" {
		t.Errorf("node 2 has stored %q", a.Data)
	}
}

// A reader cannot decide a writer's transaction or take its request number, and sees a commit whose writer has crashed.
func readerMeetsTransactions(ctx context.Context, t *testing.T, reader, writer tokenClient) {
	const home, other = 1, 2
	allocated := writer.toLeader(ctx, t, other, message.Message{Op: message.MALLOC, Size: 4})
	id, at := message.ClientID{2}, allocated.Address
	check := message.AppendItem(nil, &message.Item{Kind: message.CheckBytes, Address: writer.toLeader(ctx, t, home, message.Message{Op: message.MALLOC, Size: 1}).Address, Size: 1, Data: []byte{0}})
	prepare := func(seq uint64, value string) message.Message {
		txn := message.Txn{Client: id, Seq: seq}
		write := message.AppendItem(nil, &message.Item{Kind: message.SetBytes, Address: at, Data: []byte(value)})
		if a := writer.toLeader(ctx, t, other, message.Message{Op: message.PREPARE, Txn: txn, Value: home, Data: write}); a.Status != message.Done {
			t.Fatal(a.Err())
		}
		return message.Message{Op: message.CHANGE, Txn: txn, Index: 1, Blocks: []message.Block{{Company: other}}, Data: check}
	}
	holds := func(want string) {
		t.Helper()
		got := make([]byte, 4)
		if err := reader.ReadAt(ctx, got, at); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}

	commit := prepare(1, "lost")
	if a := reader.toLeader(ctx, t, home, commit); a.Status != message.Done || a.Txn != commit.Txn && !a.Txn.IsZero() {
		t.Errorf("a transaction of checks: %v", a)
	}
	reader.toLeader(ctx, t, other, message.Message{Op: message.COMMITPREPARED, Txn: commit.Txn})
	holds("\x00\x00\x00\x00")
	writer.toLeader(ctx, t, other, message.Message{Op: message.ABORT, Txn: commit.Txn})

	reader.toLeader(ctx, t, other, message.Message{Op: message.ABORT, Txn: message.Txn{Client: id, Seq: 9}, Client: id, Seq: 1, Low: 1})
	writer.toLeader(ctx, t, other, message.Message{Op: message.WRITE, Address: at, Size: 4, Data: []byte("mine"), Client: id, Seq: 1, Low: 1})
	holds("mine")

	// A leader aborts a transaction that stays prepared for too long. The check below needs one that has committed.
	for seq := uint64(2); ; seq++ {
		commit = prepare(seq, "kept")
		if a := writer.toLeader(ctx, t, home, commit); a.Status != message.Aborted {
			break
		}
		writer.toLeader(ctx, t, other, message.Message{Op: message.ABORT, Txn: commit.Txn})
	}
	reader.toLeader(ctx, t, other, message.Message{Op: message.ABORT, Txn: commit.Txn})
	holds("kept")
}

// A reader lists a table that keeps changing, for which it has to lock it.
func readerListsBusyTable(ctx context.Context, t *testing.T, reader, writer tokenClient) {
	busy, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i := range 4 {
		writers.Go(func() {
			for n := 0; busy.Err() == nil; n++ {
				_, _ = writer.TablePut(busy, "users", fmt.Sprint("key", i, n%3), []byte(`"v"`), client.AnyVersion) // only the load matters
			}
		})
	}
	locked := make(chan struct{})
	seen := sync.OnceFunc(func() { close(locked) })
	reader.SetTrace(func(e client.Event) {
		if e.Message != nil && e.Message.Op == message.COMMITPREPARED {
			seen()
		}
	})
	for {
		if rows, _, err := reader.TableList(ctx, "users", "", 100); err != nil || len(rows) < 2 {
			t.Fatalf("%d rows, %v", len(rows), err)
		}
		select {
		case <-locked:
			return
		default:
		}
	}
}
