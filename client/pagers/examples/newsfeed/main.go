// Command newsfeed is an example of a custom pager. It serves the namespace news from a paginated HTTP API: news/latest has the
// newest stories, and each document's _next leads to older ones. Pages are fetched when somebody reads them, and refreshed while
// somebody watches them.
//
// The API is a small server in the same process (origin.go).
package main

import (
	"context"
	"flag"
	"fmt"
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

func main() {
	connect := flag.String("connect", "127.0.0.1:7000", "the addresses of the cluster's nodes")
	listen := flag.String("listen", "127.0.0.1:8090", "the address of the news API")
	flag.Parse()
	if err := run(*connect, *listen); err != nil {
		log.Fatal(err)
	}
}

func run(connect, listen string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// Start the news API.
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: newOrigin(), ReadHeaderTimeout: 10 * time.Second}
	defer server.Close()
	go server.Serve(listener)
	url := "http://" + listener.Addr().String()

	// Create the namespace. Its options tell the pager where the API is.
	setup, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	heap, err := client.Dial(setup, connect)
	if err != nil {
		return err
	}
	defer heap.Close()
	definition := message.Pager{Kind: message.PagerCustom, Options: message.JSON(options{URL: url})}
	if _, err := heap.MakeNamespace(setup, "news", definition); err != nil {
		return err
	}

	fmt.Printf("publish a story with: curl -d 'Rain on Monday' %s/stories\n", url)
	return newFeed(heap.Heap, "news").Serve(ctx)
}
