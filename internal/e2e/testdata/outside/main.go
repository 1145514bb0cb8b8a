// Command outside is a program in a module of its own that uses a dmalloc heap. In the directory of such a module, these
// commands add dmalloc from its git repository and install its program:
//
//	go mod edit -replace dmalloc=HOST/PATH.git@main
//	go get -tool dmalloc/cmd/dmalloc
//	go install dmalloc/cmd/dmalloc
//
// Then `dmalloc up -n 3` starts a cluster, its command `nodes` shows addresses, and `go run . ADDRESS` runs this program;
// `go run . ADDRESS CERTS` does so where the nodes have certificates.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/message"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: outside HOST:PORT [CERTS]")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "outside:", err)
		os.Exit(1)
	}
}

func run(address string, dir []string) error {
	// A call takes what time it needs, until the context ends.
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	var options client.Options
	if len(dir) > 0 {
		own, err := certs.Load(dir[0], certs.Client)
		if err != nil {
			return err
		}
		options.Certs = own
	}
	heap, err := client.DialWith(ctx, address, options)
	if err != nil {
		return err
	}
	defer heap.Close()

	block, err := heap.Malloc(ctx, 100)
	if err != nil {
		return err
	}
	if _, err := heap.WriteAt(ctx, []byte("hello"), block.Address); err != nil {
		return err
	}
	text := make([]byte, 5)
	if err := heap.ReadAt(ctx, text, block.Address); err != nil {
		return err
	}
	fmt.Printf("%s at %s\n", text, block.Address)

	if err := heap.Free(ctx, block.Address); err != nil {
		return err
	}
	err = heap.Free(ctx, block.Address)
	if message.CodeOf(err) != message.AlreadyFree {
		return fmt.Errorf("the second free returned %w, not already_free", err)
	}
	fmt.Println("freed twice:", err)
	return nil
}
