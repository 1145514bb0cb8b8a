// Command goclient is the Go client's part of the array benchmark. For each line of input, it allocates and writes a
// block, reads it into new memory, and prints the seconds that the write and the read took.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"time"

	"dmalloc/client"
)

func main() {
	address := flag.String("connect", "", "the message address of a node")
	size := flag.Int("size", 0, "the size of the block in bytes")
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	heap, err := client.Dial(ctx, *address)
	check(err)
	defer heap.Close()
	data := make([]byte, *size)
	rand.Read(data)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		begin := time.Now()
		block, err := heap.Malloc(ctx, uint64(len(data)))
		check(err)
		_, err = heap.WriteAt(ctx, data, block.Address)
		check(err)
		written := time.Now()
		got := make([]byte, len(data))
		check(heap.ReadAt(ctx, got, block.Address))
		read := time.Since(written)
		if !bytes.Equal(got, data) {
			log.Fatal("the data that was read differs from what was written")
		}
		check(heap.Free(ctx, block.Address))
		debug.FreeOSMemory() // as Python does with a large array, and not during another client's turn
		fmt.Println(written.Sub(begin).Seconds(), read.Seconds())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
