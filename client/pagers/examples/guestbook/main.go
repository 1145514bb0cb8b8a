// Command guestbook is an example of a custom pager that validates writes. Its web page shows a new message at once. The pager
// then adds the time to it, or rejects it, in which case the page takes it back.
//
// Start the cluster with --allow-origin http://127.0.0.1:8091, because the page does not come from a node.
package main

import (
	"context"
	_ "embed"
	"flag"
	"fmt"
	"html/template"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

//go:embed index.html
var index string

var (
	connect = flag.String("connect", "127.0.0.1:7000", "the addresses of the cluster's nodes")
	node    = flag.String("node", "http://127.0.0.1:8000", "the URL of a node, for the browser")
	listen  = flag.String("listen", "127.0.0.1:8091", "the address of the web page")
	delay   = flag.Duration("delay", time.Second, "how long to hold each write, so that you can see it pending")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// Create the namespace. Its options reach the pager with every call.
	setup, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	heap, err := client.Dial(setup, *connect)
	if err != nil {
		return err
	}
	defer heap.Close()
	definition := message.Pager{Kind: message.PagerCustom, Options: message.JSON(rules{MaxLength: 80})}
	if _, err := heap.MakeNamespace(setup, "guestbook", definition); err != nil {
		return err
	}

	// Serve the web page.
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	page := template.Must(template.New("index").Parse(index))
	servePage := func(w http.ResponseWriter, _ *http.Request) {
		_ = page.Execute(w, *node) // it fails only if the browser has gone
	}
	server := &http.Server{Handler: http.HandlerFunc(servePage), ReadHeaderTimeout: 10 * time.Second}
	defer server.Close()
	go server.Serve(listener)
	fmt.Printf("open http://%s\n", listener.Addr())

	pager := heap.NewPager("guestbook", client.PagerConfig{Write: write})
	return pager.Serve(ctx)
}

// write is the pager's handler. It validates a write after the delay.
func write(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
	select {
	case <-time.After(*delay):
		return validate(c, time.Now())
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
