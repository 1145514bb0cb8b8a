package copy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/core/ring"
	"dmalloc/message"
	"dmalloc/node"
)

// A shop keeps its list in a file, and goes on when the line is down.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	heap := connect(ctx) // or copy.HTTP([]string{"http://127.0.0.1:8000"}, "")

	c, err := copy.Open(ctx, file("shop.copy"), heap, copy.Options{Event: func(e copy.Event) {
		if e.Kind == copy.Changed {
			show(e.Name) // others have changed it
		}
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Edit("todo/groceries", func(d *client.Document) *client.Document {
		return d.InsertID(copy.Entry(map[string]string{"text": "milk"}))
	})
	if err != nil {
		log.Fatal(err)
	}
	d, err := c.Document("todo/groceries") // also without a connection
	if err != nil {
		log.Fatal(err)
	}
	for _, e := range d.Entries {
		var item struct{ Text string }
		if err := json.Unmarshal(e.Body, &item); err != nil {
			log.Fatal(err)
		}
		fmt.Println(item.Text)
	}
	if err := c.Sync(ctx); err != nil { // waits until a majority has it
		log.Fatal(err)
	}
	fmt.Println(len(c.Pending()), "documents wait")
	// Output:
	// milk
	// 0 documents wait
}

var (
	directory string
	running   *node.Node
)

func TestMain(m *testing.M) {
	var err error
	if directory, err = os.MkdirTemp("", "dmalloc-copy-"); err != nil {
		log.Fatal(err)
	}
	code := m.Run()
	if running != nil {
		running.Close()
	}
	_ = os.RemoveAll(directory)
	os.Exit(code)
}

func file(name string) string { return filepath.Join(directory, name) }

func show(string) {}

// connect starts a cluster of one node with the namespace todo, and connects to it.
func connect(ctx context.Context) *client.Heap {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	fail(err)
	s := message.Settings{Cluster: "00000000000000cd", Version: 5, Nodes: 1, Replicas: 1, Memory: 64 << 20, Acks: "majority",
		Tick: 20, Election: 10, Heartbeat: 2, RegisterReplicas: 1, LogShards: 1, Executors: 1, ReplaceAfter: 60000}
	s.Companies = ring.Companies(1, s.Memory)
	running, err = node.Start(node.Config{Settings: s, Hosts: make([]string, 1), Dir: file("node"), Listener: listener, Log: slog.New(slog.DiscardHandler)})
	fail(err)
	running.SetPeers([]message.Node{{Address: listener.Addr().String()}}, nil)
	fail(running.Ready(ctx))
	heap := running.Heap()
	_, err = heap.MakeNamespace(ctx, "todo", message.Pager{})
	fail(err)
	return heap
}

func fail(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
